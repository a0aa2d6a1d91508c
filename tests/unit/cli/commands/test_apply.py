"""``apply`` of exports and backups, and ``apply --merge``, with the real routes on a simulated cluster."""

import json

import pytest

from minicloud.client import TwistedClient
from minicloud.kv.commands import Edit, Rewrite
from tests.unit.cli.commands.stored_keys import stored
from tests.unit.cli.in_process import pipe_in
from tests.unit.cli.real_routes import simulated_cluster, token_file

pytestmark = pytest.mark.medium


def test_staging_is_promoted_in_one_revision_that_undo_takes_back(cloudctl, world, monkeypatch):
    staging = {"staging/": b"", "staging/db/host": b"db2", "staging/logo": b"\xff", "staging2/other": b"1"}
    for key, value in (staging | {"live/db/host": b"db1", "live/old": b"1"}).items():
        world.put(key, value)
    for key in ("staging/session", "live/visitor"):
        world.put(f"{key}?ttl=1h", b"1")
    before = stored(cloudctl, "live/")
    export = cloudctl("export").out

    def promote(*options):
        pipe_in(monkeypatch, export)
        return cloudctl("apply", "-", "--only", "staging/", "--prefix", "live/", *options)

    assert (promote("--check").status, stored(cloudctl, "live/")) == (4, before)
    done = promote("--yes", "-o", "json")
    assert "Left out: 1 key with a TTL or a lease." in done.err
    assert stored(cloudctl, "live/") == {"": "", "db/host": "db2", "logo": "/w==", "visitor": "1"}
    assert promote("--check").status == 0
    cloudctl("undo", "--revision", str(json.loads(done.out)["revision"]), "--yes")
    assert stored(cloudctl, "live/") == before


@pytest.mark.thorough
def test_one_prefix_comes_back_from_a_backup_with_its_flags(cloudctl, world, tmp_path):
    file = str(tmp_path / "backup.ndjson")
    world.ask("PUT", "/v1/kv/app/db?flags=7", body=b"good")
    world.put("other/key", b"yesterday")
    cloudctl("backup", file)
    for key in ("app/db", "app/new", "other/key"):
        world.put(key, b"today")
    cloudctl("apply", file, "--only", "app/", "--yes")
    assert stored(cloudctl) == {"app/db": "good", "other/key": "today"}
    cloudctl("apply", file, "--only", "app/", "--prefix", "copy/", "--merge", "--yes")
    for key in ("app/db", "copy/db"):
        assert world.ask("GET", f"/kv/{key}?format=json").json["flags"] == 7

    assert "--only PREFIX" in cloudctl("apply", file, "--prefix", "app/", "--yes").err
    missing = ("apply", file, "--only", "none/", "--prefix", "app/", "--yes")
    assert (cloudctl(*missing).status, stored(cloudctl, "app/")) == (1, {"db": "good"})
    assert (cloudctl(*missing, "--allow-empty").status, stored(cloudctl, "app/")) == (0, {})


@pytest.mark.thorough
def test_a_person_learns_which_values_no_undo_brings_back(cloudctl, world, terminal, tmp_path):
    cloudctl("history-rule", "set", "app/secrets/", "--versions", "0")
    for key in ("app/host", "app/secrets/password"):
        world.put(key, b"old")
    (tmp_path / "settings.yaml").write_text("host: new\nsecrets:\n  password: new\n  added: new\n")
    done = cloudctl("apply", str(tmp_path / "settings.yaml"), "--prefix", "app/", "--yes", on=terminal)
    assert "Warning: the history keeps nothing for 'app/secrets/password', so undo cannot" in done.err


@pytest.mark.thorough
def test_a_backup_with_tokens_gives_only_its_keys(cloudctl, network, monkeypatch, tmp_path):
    simulated_cluster(network, monkeypatch, with_tokens=True)
    file = str(tmp_path / "backup.ndjson")
    cloudctl("token", "create", "shop", "--all-keys")
    cloudctl("put", "app/db", "good")
    assert cloudctl("backup", file).status == 0
    cloudctl("token", "revoke", "shop")
    assert cloudctl("apply", file, "--only", "app/", "--prefix", "copy/", "--yes").status == 0
    assert stored(cloudctl, "copy/") == {"db": "good"}
    assert b"shop" not in cloudctl("token", "list").out


@pytest.mark.parametrize("command", [("apply", "--yes"), ("import",)])
@pytest.mark.parametrize(
    ("name", "text", "form", "values"),
    [
        ("shop.properties", "size 3\n", "properties", {"size": "3"}),
        ("shop.txt", r"db.url=jdbc\:h2", "properties", {"db.url": "jdbc:h2"}),
        ("shop.env", r"DIR='a\\b'", "dotenv", {"DIR": r"a\b"}),
        ("shop.env", "SECRET_KEY=k$x7", "dotenv", {"SECRET_KEY": "k$x7"}),
    ],
)
def test_a_doubtful_file_needs_its_format(cloudctl, world, tmp_path, command, name, text, form, values):
    (tmp_path / name).write_text(text)
    words = (*command, str(tmp_path / name), "--prefix", "shop/")
    refused = cloudctl(*words)
    assert (refused.status, stored(cloudctl, "shop/")) == (1, {})
    assert f"--format {form}" in refused.err
    assert (cloudctl(*words, "--format", form).status, stored(cloudctl, "shop/")) == (0, values)


def merge(cloudctl, monkeypatch, text, *options):
    pipe_in(monkeypatch, text.encode())
    return cloudctl("apply", "-", "--prefix", "shop/", "--merge", "--yes", *options)


def test_a_merge_adds_and_changes_keys_and_deletes_none(cloudctl, world, monkeypatch):
    for name in ("db/host", "mail"):
        world.put(f"shop/{name}", b"old")
    revision = world.revision()
    done = merge(cloudctl, monkeypatch, "db: {host: new, port: 1}")
    assert done.out == f"2 keys written, 0 deleted, revision {revision + 1}\n".encode()

    empty = merge(cloudctl, monkeypatch, "")
    assert (empty.status, "To accept that, add --allow-empty" in empty.err) == (1, True)
    assert merge(cloudctl, monkeypatch, "", "--allow-empty").out == b"Nothing to change.\n"
    assert stored(cloudctl, "shop/") == {"db/host": "new", "db/port": "1", "mail": "old"}


def test_a_merge_adds_no_second_key_for_a_variable(cloudctl, world, monkeypatch):
    for name in ("db/host", "MAIL_PORT", "cache/", "%C3%A9", "a-b", "a_b"):
        world.put(f"shop/{name}", b"")
    before = stored(cloudctl, "shop/")
    for added, existing in {"DB_HOST": "db/host", "db.host": "db/host", "mail/port": "MAIL_PORT"}.items():
        for options in ((), ("--dry-run",)):
            refused = merge(cloudctl, monkeypatch, f"{added}: 1", *options)
            assert (refused.status, stored(cloudctl, "shop/")) == (1, before)
            assert f"'shop/{added}' would be added beside 'shop/{existing}'" in refused.err
    # Markers and names beyond ASCII give no variable, and an existing clash is not the merge's fault.
    assert merge(cloudctl, monkeypatch, "CACHE_: 1\nü: 1\na-b: 1\n").status == 0


@pytest.mark.thorough
@pytest.mark.parametrize("command", [("import",), ("apply", "--merge", "--yes")])
def test_a_key_that_expires_is_no_second_spelling(cloudctl, world, monkeypatch, command):
    world.put("shop/deploy?ttl=1h", b"holder")
    pipe_in(monkeypatch, b"DEPLOY=blue\n")
    assert cloudctl(*command, "-", "--prefix", "shop/").status == 0
    assert stored(cloudctl, "shop/") == {"DEPLOY": "blue", "deploy": "holder"}


def test_an_import_makes_no_second_spelling_permanent(cloudctl, world, monkeypatch):
    fill_shop(world, "db/host")
    world.put("shop/DB_HOST?ttl=1h", b"new")
    pipe_in(monkeypatch, b"DB_HOST=new\n")
    assert "would be added beside" in cloudctl("import", "-", "--prefix", "shop/").err


@pytest.mark.parametrize(("text", "added"), [(b"ann-lee: 1\n", {"ann-lee"}), (b"bob=1\nBOB=1\n", {"bob", "BOB"})])
def test_a_raw_import_adds_a_second_spelling_and_lists_nothing(cloudctl, world, monkeypatch, text, added):
    fill_shop(world, "ann.lee")
    pipe_in(monkeypatch, text)
    refused = cloudctl("import", "-", "--prefix", "shop/")
    assert (refused.status, "--raw" in refused.err) == (1, True)
    pipe_in(monkeypatch, text)
    monkeypatch.setattr(TwistedClient, "pages", None)
    assert cloudctl("import", "-", "--prefix", "shop/", "--raw").status == 0
    assert stored(cloudctl, "shop/").keys() == {"ann.lee", *added}


def test_a_token_that_cannot_list_the_folder_can_merge_its_own_keys(cloudctl, network, monkeypatch):
    world = simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    token = cloudctl("token", "create", "db", "--prefix", "shop/db/").out.decode().strip()
    monkeypatch.setenv("AUTH_TOKEN", token)
    assert cloudctl("list", "shop/").status == 1
    assert merge(cloudctl, monkeypatch, "db: {host: new}").status == 0
    assert world.value("shop/db/host") == b"new"


def fill_shop(world, *names):
    world.apply(Rewrite(tuple(Edit(f"shop/{name}", 0, b"old") for name in names)))


@pytest.mark.parametrize("options", [(), ("--format", "dotenv")])
def test_a_variable_of_an_env_file_means_the_key_that_gives_it(cloudctl, world, monkeypatch, options):
    fill_shop(world, "db/host", "PORT", "port")
    text = "DB_HOST=db2\nPORT=80\nNEW_FLAG=on\n"
    assert "~ shop/db/host: old -> db2" in merge(cloudctl, monkeypatch, text, *options).err
    assert stored(cloudctl, "shop/") == {"db/host": "db2", "PORT": "80", "port": "old", "NEW_FLAG": "on"}
    assert merge(cloudctl, monkeypatch, text, "--check", *options).status == 0


@pytest.mark.parametrize(
    ("text", "form", "message"),
    [
        ("A_B=1", "env", "several keys give the variable A_B: 'shop/a-b', 'shop/a/b'"),
        ("size=1\nSIZE=2", "env", "'shop/SIZE', 'shop/size' all give the variable SIZE"),
        ("PORT=1\nport=old", "env", "'PORT' and 'port' both mean the key 'shop/port'"),
        ("db.host=1", "env", "would be added beside"),
        ("DB_HOST=1", "properties", "would be added beside"),
    ],
)
def test_a_merge_guesses_no_key(cloudctl, world, monkeypatch, text, form, message):
    fill_shop(world, "a-b", "a/b", "port", "db/host")
    revision = world.revision()
    refused = merge(cloudctl, monkeypatch, text, "--format", form)
    assert (refused.status, world.revision()) == (1, revision)
    assert message in refused.err


def test_without_merge_a_variable_is_a_key_of_its_own(cloudctl, world, monkeypatch):
    fill_shop(world, "db/host")
    pipe_in(monkeypatch, b"DB_HOST=db2")
    cloudctl("apply", "-", "--prefix", "shop/", "--yes")
    assert stored(cloudctl, "shop/") == {"DB_HOST": "db2"}


@pytest.mark.parametrize("form", ["plain", "json"])
def test_a_value_is_masked_if_its_variable_or_its_key_suggests_a_secret(cloudctl, world, monkeypatch, form):
    fill_shop(world, "api/key/stripe", "secrets/ttl")
    text = "API_KEY_STRIPE=hunter2\nSECRETS_TTL=hunter2\n"
    shown = merge(cloudctl, monkeypatch, text, "--dry-run", "-o", form).out
    if form == "json":
        assert (shown.count(b'"masked": true'), b'value"' in shown) == (2, False)
    else:
        assert shown.count(b"****") == 4
    assert b"hunter2" not in shown


def test_a_merge_lists_the_folder_only_for_new_names_and_only_once(cloudctl, world, monkeypatch):
    fill_shop(world, "PORT", "db/host")
    listed = []
    pages = TwistedClient.pages

    def recording_pages(client, prefix, **options):
        listed.append(prefix)
        return pages(client, prefix, **options)

    monkeypatch.setattr(TwistedClient, "pages", recording_pages)
    assert (merge(cloudctl, monkeypatch, "PORT=1").status, listed) == (0, [])
    assert (merge(cloudctl, monkeypatch, "DB_HOST=1\nNEW=1").status, listed) == (0, ["shop/"])


@pytest.mark.thorough
def test_unchanged_variables_do_not_count_towards_the_limit_of_changes(cloudctl, world, monkeypatch):
    names = [f"a{number}" for number in range(10_000)]
    fill_shop(world, *names)
    fill_shop(world, "db/host")
    unchanged = "".join(f"{name.upper()}=old\n" for name in names)
    assert merge(cloudctl, monkeypatch, f"{unchanged}DB_HOST=new\n").out.startswith(b"1 key written")
    assert world.value("shop/db/host") == b"new"


@pytest.mark.thorough
def test_a_token_needs_to_write_only_the_key_that_a_variable_means(cloudctl, network, monkeypatch, tmp_path):
    world = simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    fill_shop(world, "db/host", "mail/host")
    reader = token_file(cloudctl, tmp_path, "reader", "--prefix", "shop/db/", "--read-prefix", "shop/")
    narrow = token_file(cloudctl, tmp_path, "narrow", "--prefix", "shop/db/")
    assert merge(cloudctl, monkeypatch, "DB_HOST=db2", "--token-file", reader).status == 0
    assert "'shop/mail/host'" in merge(cloudctl, monkeypatch, "MAIL_HOST=1", "--token-file", reader).err
    # This token cannot see whether other keys give the variable, too.
    assert merge(cloudctl, monkeypatch, "DB_HOST=db3", "--token-file", narrow).status == 1
    assert stored(cloudctl, "shop/") == {"db/host": "db2", "mail/host": "old"}


def test_a_kept_name_means_its_key_only_if_nothing_else_fits(cloudctl, world, monkeypatch):
    fill_shop(world, "Db/Host", "Db:Port", "Own/Key", "Own__Key", "low/case", "Two/Keys", "Two:Keys", "Log/Level")
    fill_shop(world, "A/B", "a__b")
    world.put("shop/Short/Lived?ttl=1h", b"old")
    before = stored(cloudctl, "shop/")
    literal = ["Own__Key", "LOW__CASE", "Two__Keys", "Log__Level", "Short__Lived"]
    keys = {name: name for name in literal}
    keys |= {"Db__Host": "Db/Host", "Db__Port": "Db:Port", "LOG_LEVEL": "Log/Level", "A__B": "a__b"}
    assert merge(cloudctl, monkeypatch, "".join(f"{name}={name}\n" for name in keys)).status == 0
    assert stored(cloudctl, "shop/") == before | {key: name for name, key in keys.items()}


def test_a_merge_warns_of_a_new_key_that_is_an_item_of_a_list(cloudctl, world, monkeypatch):
    for name, value in {"hosts": b'["a"]', "S3/Rules": b'[{"Path": "/"}]', "ip": b"[::1]", "ports": b"[1]"}.items():
        world.put(f"shop/{name}", value)
    text = "HOSTS_0=b\nS3__Rules__0__Path=/b\nIP_0=b\nPORTS=[]\nPORTS_0=2\n"
    hosts, rules = (line for line in merge(cloudctl, monkeypatch, text).err.splitlines() if "Warning" in line)
    assert "'shop/HOSTS_0' changes no item of the list 'shop/hosts'" in hosts
    assert "'shop/S3__Rules__0__Path' changes no item of the list 'shop/S3/Rules'" in rules
    assert world.value("shop/HOSTS_0") == b"b"
    assert "Warning" not in merge(cloudctl, monkeypatch, "HOSTS_0=c").err
