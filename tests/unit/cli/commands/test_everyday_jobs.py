"""``find``, ``diff``, ``copy`` and ``move``, with the real routes on a simulated cluster."""

import json
import re

import pytest
from attrs import evolve

from minicloud.cli.commands.find import excerpt
from minicloud.kv.commands import Edit, Rewrite
from tests.support.scripted_servers import document, problem
from tests.unit.cli.in_process import SERVER, pipe_in
from tests.unit.cli.real_routes import simulated_cluster
from tests.unit.web.undoing import state

pytestmark = pytest.mark.medium

KEYS = {
    "shop/host": b"DB-old",
    "shop/mail": b"smtp1",
    "shop/workers": b"8",
    "staging/cache": b"on",
    "staging/host": b"db-test",
    "staging/workers": b"8",
    "secrets/host": b"hunter2",
    "jobs.yaml": b"password: |\n  hunter2-db-old\nurl: postgres://jobs:hunter2@db-old/jobs\n",
}


@pytest.fixture
def settings(world):
    world.apply(Rewrite(tuple(Edit(key, 0, value) for key, value in KEYS.items())))


def test_find_searches_names_and_values_and_masks_before_it_cuts(cloudctl, settings, terminal):
    assert cloudctl("find", "db-old").out == b"jobs.yaml\nshop/host\n"
    assert cloudctl("find", "MAIL", "shop/", "--values").out == b"shop/mail\tsmtp1\n"
    for chosen in ("plain", "json", "table"):
        shown = cloudctl("find", "db-old", "--values", "--hide-secrets", "-o", chosen).out
        assert (b'"masked": true' if chosen == "json" else b"****@db-old/jobs") in shown and b"hunter2" not in shown
    assert "--show-secrets" in cloudctl("find", "db-old", "--values", on=terminal).err
    assert "hunter2" not in terminal.getvalue()
    assert [cloudctl("find", text).status for text in ("db.old", "", "a\nb")] == [3, 2, 2]


def test_find_says_if_no_match_may_come_from_a_slip(cloudctl, world):
    assert "the cluster has no keys" in cloudctl("find", "db-old").err
    world.put("shop/host", b"db-new")
    assert cloudctl("find", "db-old", "shop/").err == "No key under 'shop/' has 'db-old' in its name or value.\n"
    slips = {"db shpo/": "no key begins with 'shpo/'", "db* shop/": "not a wildcard", "db shop/*": "not a wildcard"}
    for words, remark in slips.items():
        done = cloudctl("find", *words.split())
        assert (done.status, done.out, remark in done.err) == (3, b"", True)


def test_find_searches_all_that_a_limited_token_may_read(cloudctl, network, monkeypatch):
    world = simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    world.apply(Rewrite(tuple(Edit(key, 0, value) for key, value in KEYS.items())))
    rights = ("--prefix", "staging/", "--prefix", "shop/h", "--raw-prefix", "--read-prefix", "shop/")
    monkeypatch.setenv("AUTH_TOKEN", cloudctl("token", "create", "dev", *rights).out.decode().strip())
    found = cloudctl("find", "host")
    assert (found.status, found.out) == (0, b"shop/host\nstaging/host\n")
    assert "may read only the keys under 'shop/' or 'staging/'" in found.err
    assert len(json.loads(cloudctl("find", "host", "-o", "json").out)["items"]) == 2
    assert [cloudctl("find", *words).status for words in (["hunter2"], ["hunter2", "shop/"], ["a\nb"])] == [1, 3, 2]
    refused = cloudctl("find", "host", "secrets/")
    assert (refused.status, refused.out) == (1, b"")


def test_the_help_of_find_offers_no_option_that_find_lacks(cloudctl):
    assert "hide-values" not in "".join(cloudctl("find", "--help").out.decode().split())


@pytest.mark.parametrize("filler", [b"x", b"\n", b"\xff", "ß".encode()])
def test_an_excerpt_is_one_short_line_with_the_match(filler):
    for before, after in ((0, 900), (900, 0), (900, 900), (3, 3)):
        shown = excerpt(filler * before + b"Needle" + filler * after, "neeDLE")
        assert "Needle" in shown and shown.isprintable() and len(shown) <= 200
        assert (shown.startswith("..."), shown.endswith("...")) == (before > 3, after > 3)
    assert excerpt(b"first" + filler * 900, "absent").startswith("first")


def test_diff_shows_what_an_exact_copy_would_change(cloudctl, world, settings):
    world.put("staging/session?ttl=1h", b"1")
    world.ask("POST", "/locks/staging/lock?ttl=1h")
    world.ask("PUT", "/v1/kv/staging/workers?flags=7", body=b"8")
    compared = cloudctl("diff", "shop/", "staging/")
    assert compared.status == 4
    assert compared.out.decode().splitlines() == [
        "+ shop/cache = on",
        "~ shop/host: DB-old -> db-test",
        "- shop/mail = smtp1",
        "~ shop/workers: only its flags change",
    ]
    world.put("staging/mail", b"\xff")
    planned = cloudctl("copy", "staging/", "shop/", "--exact", "--check", "-o", "json")
    compared = cloudctl("diff", "shop/", "staging/", "-o", "json")
    assert (planned.status, json.loads(planned.out)["changes"]) == (4, json.loads(compared.out)["changes"])

    assert "! staging/lock is left alone" in cloudctl("copy", "staging/", "shop/", "--exact", "--yes").err
    compared = cloudctl("diff", "shop/", "staging/")
    assert (compared.status, compared.out) == (0, b"")
    assert cloudctl("diff", "shop/host", "staging/session").status == 3


SLIPS = [
    ("diff shop staging", 3, "'shop/'"),
    ("diff shop/ staging", 2, "'staging/'"),
    ("diff shop/ stagign/", 3, "'stagign/' has no keys"),
    ("diff shop/hos shop/host", 3, "'shop/hos' does not exist"),
    ("copy staging shop --yes", 3, "'staging/' and 'shop/'"),
    ("copy staging/ shop/ --yes", 4, "--only-new"),
    ("copy staging/ shop/ --only-new --exact --yes", 2, "only one"),
    ("copy staging/ shop/ --key host --yes", 4, "--overwrite"),
    ("copy staging/ shop/ --key cache --key typo --yes", 3, "'staging/typo'"),
    ("copy staging/ shop/ --key cache --exact --yes", 2, "either --key or --exact"),
    ("copy staging shop --key cache --yes", 2, "must be folders"),
    ("copy staging/ shop/ --key db/ --yes", 2, "the name of one key"),
    ("copy staging/ shop/ --key shop/host --yes", 3, "without its folder"),
    ("move staging/ shop/ --key cache --yes", 2, "--key"),
    ("copy staging/ test/", 2, "--yes"),
    ("move staging/host shop/host --yes", 4, "cloudctl diff shop/host staging/host"),
    ("move staging/host shop --yes", 2, "'shop/host'"),
]


def test_a_slip_has_its_status_and_its_advice(cloudctl, world, settings):
    for command, status, advice in SLIPS:
        result = cloudctl(*command.split())
        assert (result.status, result.out, state(world)) == (status, b"", KEYS), command
        assert advice in result.err


def test_a_copy_of_chosen_keys_leaves_all_others_alone(cloudctl, world, settings):
    world.put("staging/db/pool", b"20")
    world.put("staging/mail", b"smtp2")
    revision = world.revision()
    done = cloudctl("copy", "staging/", "shop/", "--key", "mail", "--key", "db/pool", "--overwrite", "--yes")
    assert done.out == f"2 keys written, 0 deleted, revision {revision + 1}\n".encode()
    shop = {key: value for key, value in state(world).items() if key.startswith("shop/")}
    assert shop == {"shop/db/pool": b"20", "shop/host": b"DB-old", "shop/mail": b"smtp2", "shop/workers": b"8"}


@pytest.mark.parametrize("has_new_follower", [False, True])
@pytest.mark.parametrize(
    ("command", "flag"), [("copy a/ b/ --key k --yes", "chosen"), ("apply - --prefix b/ --merge --yes", "merge")]
)
def test_a_node_without_the_flag_must_be_upgraded(cloudctl, network, monkeypatch, command, flag, has_new_follower):
    """A new follower answers the dry run itself, so only the write reaches the old leader."""
    change = {"key": "b/k", "action": "change", "value": "1", "previous_value": "0"}
    planned = document({"written": 1, "deleted": 0, "revision": 7, "plan": "p", "changes": [change]})
    refusal = problem(400, "bad_parameter", f"unknown parameter {flag!r}", unknown_parameter=flag)
    network.serve(SERVER, *[planned] * has_new_follower, refusal)
    pipe_in(monkeypatch, b"k=1")
    done = cloudctl(*command.split())
    assert (done.status, len(network.seen)) == (1, 1 + has_new_follower)
    assert f"unknown parameter {flag!r}" in done.err and "Hint: upgrade all members" in done.err


@pytest.mark.parametrize(("status", "code"), [(404, "unknown_path"), (405, "method_not_allowed")])
def test_a_node_without_the_route_may_be_too_old(cloudctl, network, status, code):
    network.serve(SERVER, always=problem(status, code))
    done = cloudctl("token", "rotate", "shop", "--grace", "1h")
    assert done.status == 1 and "older version" in done.err


@pytest.mark.parametrize("command", ["copy shop/ new/", "move shop/ new/", "apply - --prefix new/"])
def test_a_dry_run_is_a_check_that_succeeds(cloudctl, world, settings, monkeypatch, command):
    def run(*options):
        pipe_in(monkeypatch, b"k=1")
        return cloudctl(*command.split(), "--yes", *options)

    checked = run("--check")
    assert (checked.status, b"+ new/" in checked.out) == (4, True)
    previewed = run("--dry-run")
    assert evolve(previewed, err=re.sub(r"Plan: \S+\n", "", previewed.err)) == evolve(checked, status=0)
    assert run("--dry-run", "--check") == checked
    assert state(world) == KEYS


def test_the_usual_guesses_do_their_jobs(cloudctl, world):
    for line in ("set a 1", "cp a b --yes", "mv b c --yes", "rm a"):
        assert cloudctl(*line.split()).status == 0
    assert cloudctl("ls", "--values").out == b"c\t1\n"


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    "command", ["move --overwrite --check", "copy --exact --check -o json", "diff", "diff -o json"]
)
def test_a_value_is_masked_if_either_of_its_names_suggests_a_secret(cloudctl, settings, command):
    for names in (("secrets/", "shop/"), ("shop/", "secrets/"), ("secrets/host", "shop/host")):
        shown = cloudctl(*command.split(), *names, "--hide-secrets").out
        assert (b'"masked": true' if "json" in command else b"****") in shown
        assert not re.search(b"hunter2|DB-old|smtp1", shown)


def test_a_move_names_the_undo_that_takes_it_back(cloudctl, world, settings):
    moved = cloudctl("move", "staging/", "shop/", "--overwrite", "--yes")
    assert "~ shop/workers: already has this value" in moved.err
    assert (world.value("staging/host"), world.value("shop/host")) == (None, b"db-test")
    cloudctl(*re.search(r"cloudctl (undo --revision \d+)", moved.err)[1].split(), "--yes")
    assert state(world) == KEYS

    moved = cloudctl("move", "shop/mail", "shop/smtp", "--yes", "-o", "json")
    world.put("shop/mail", b"reused")
    refused = cloudctl("undo", "--revision", str(json.loads(moved.out)["revision"]), "--yes")
    assert "may remove the only copy" in refused.err


def test_an_undo_of_only_the_new_name_is_refused_and_says_how_to_get_the_old_one(cloudctl, world, settings):
    cloudctl("move", "shop/mail", "shop/smtp", "--yes", "-m", "a better name")
    refused = cloudctl("undo", "shop/smtp", "--yes")
    assert (refused.status, world.value("shop/smtp")) == (4, KEYS["shop/mail"])
    assert "'cloudctl delete'" in refused.err
    cloudctl(*re.search(r"run 'cloudctl (.*?)'", refused.err)[1].split(), "--yes")
    assert state(world) == KEYS


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    "afterwards",
    ["put staging/host edited", "put shop/host again", "put shop/host again --ttl 1h --yes", "forget shop/host"],
)
def test_a_move_is_recognized_although_another_of_its_keys_has_changed(cloudctl, settings, afterwards):
    cloudctl("move", "shop/", "staging/", "--overwrite", "--yes")
    assert cloudctl(*afterwards.split()).status == 0
    assert "as a move does" in cloudctl("undo", "staging/mail", "--dry-run").err


def test_a_shortened_preview_shows_the_values_that_are_lost(cloudctl, settings, monkeypatch):
    monkeypatch.setattr("minicloud.cli.checks.confirmation.MAX_SHOWN_CHANGES", 1)
    shown = cloudctl("move", "shop/", "staging/", "--overwrite").err
    assert shown.startswith("~ staging/host: db-test -> DB-old\n... and 5 more")


def test_a_copy_counts_the_keys_with_other_values(cloudctl, world, settings):
    world.put("staging/mail", b"smtp2")
    assert "2 keys already exist with other values" in cloudctl("copy", "staging/", "shop/", "--yes").err
    assert "Left alone: 2 keys" in cloudctl("copy", "staging/", "shop/", "--only-new", "--yes").err


@pytest.mark.thorough
def test_without_a_history_a_move_warns_and_names_no_undo(cloudctl, settings, terminal):
    cloudctl("history-rule", "set", "secrets/", "--versions", "0")
    moved = cloudctl("move", "secrets/", "vault/", "--yes", on=terminal)
    assert moved.status == 0
    assert "the history keeps nothing for 'secrets/host'" in moved.err and "--revision" not in moved.err


@pytest.mark.thorough
def test_a_token_that_only_reads_can_find_compare_and_check(cloudctl, network, monkeypatch):
    simulated_cluster(network, monkeypatch, with_tokens=True)
    cloudctl("put", "app/a/k", "1")
    cloudctl("put", "app/b/k", "2")
    token = cloudctl("token", "create", "viewer", "--read-only", "--prefix", "app/").out.decode().strip()
    monkeypatch.setenv("AUTH_TOKEN", token)
    assert cloudctl("find", "2", "app/").out == b"app/b/k\n"
    assert cloudctl("diff", "app/a/", "app/b/").status == 4
    assert cloudctl("move", "app/a/", "app/c/", "--check").status == 4
    for command in ("diff", "copy"):
        assert "final slash: 'app/'" in cloudctl(command, "app", "other").err
    assert "may not write" in cloudctl("move", "app/a/", "app/c/", "--yes").err
