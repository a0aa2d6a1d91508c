"""``backup`` and ``restore`` of tokens and rules, with the real routes of a simulated cluster."""

import json
from io import BytesIO
from pathlib import Path

import pytest
from twisted.internet.defer import Deferred

from minicloud.client import Unauthorized
from tests.support.scripted_servers import Network, problem, raw
from tests.support.world import WALL_CLOCK, RealWorld
from tests.unit.cli.in_process import SERVER, Cloudctl, answer
from tests.unit.cli.real_routes import ADMIN_TOKEN, simulated_cluster, token_file
from tests.unit.web.backups import with_checksum

KEY = b'{"key":"app/a","value":"1"}\n'


@pytest.fixture
def world(network: Network, monkeypatch: pytest.MonkeyPatch, _no_environment: None) -> RealWorld:
    monkeypatch.setattr("minicloud.cli.commands.backup.time", lambda: WALL_CLOCK)
    return simulated_cluster(network, monkeypatch, with_tokens=True)


def backup_with(folder: Path, **fields: object) -> str:
    """Write a backup that is one hour old, with these further fields in its first line."""
    start = {"format": "minicloud-backup", "version": 1, "cluster_id": "c", "revision": 7, "keys": 1}
    start |= {"time": "1994-11-06T07:49:37Z", **fields}
    file = folder / "backup.ndjson"
    file.write_bytes(with_checksum(json.dumps(start).encode() + b"\n", KEY))
    return str(file)


def saved(name: str, **fields: object) -> dict:
    rights = {"read_only": False, "prefixes": [], "read_prefixes": [], "backup": False}
    token = {"name": name, "sha256": name.encode().hex().zfill(64), "application": len(name), "expires_in_ms": None}
    return token | rights | fields


@pytest.mark.medium
def test_a_backup_is_whole_unless_the_user_says_otherwise(world: RealWorld, cloudctl: Cloudctl, tmp_path: Path) -> None:
    file = tmp_path / "backup.ndjson"

    def is_whole(*words: str) -> bool:
        assert cloudctl("backup", str(file), *words).status == 0
        return b'"tokens"' in file.read_bytes()

    reader = ("--token-file", token_file(cloudctl, tmp_path, "reader", "--read-only"))
    nightly = ("--token-file", token_file(cloudctl, tmp_path, "nightly", "--backup"))
    assert is_whole() and is_whole(*nightly)
    whole = file.read_bytes()
    refused = cloudctl("backup", str(file), *reader)
    assert (refused.status, file.read_bytes()) == (1, whole)
    assert "created with --backup" in refused.err and "add --keys-only" in refused.err
    assert not is_whole("--keys-only") and not is_whole("--keys-only", *reader)


@pytest.mark.medium
def test_the_client_saves_and_restores_all_unless_it_is_told_otherwise(
    world: RealWorld, network: Network, tmp_path: Path
) -> None:
    async def download(client, **options: bool) -> bytes:
        return b"".join([piece async for piece in client.backup(**options)])

    def is_whole(client, **options: bool) -> bool:
        return b'"tokens"' in network.result(Deferred.fromCoroutine(download(client, **options)))

    admin = network.client(SERVER, token=ADMIN_TOKEN)
    backup = Path(backup_with(tmp_path, tokens=[saved("shop")], history_rules=[])).read_bytes()
    assert network.result(admin.restore(BytesIO(backup), keys_only=True)).tokens == {}
    assert network.result(admin.restore(BytesIO(backup))).tokens == {"shop": "restored"}

    reader = network.client(
        SERVER, token=network.result(admin.create_token("reader", read_only=True, all_keys=True)).secret
    )
    assert is_whole(admin) and not is_whole(admin, keys_only=True) and not is_whole(reader, keys_only=True)
    with pytest.raises(Unauthorized, match="keys_only=True"):
        is_whole(reader)


@pytest.mark.medium
def test_a_revoked_token_comes_back_only_on_request(world: RealWorld, cloudctl: Cloudctl, tmp_path: Path) -> None:
    file = str(tmp_path / "backup.ndjson")
    cloudctl("token", "create", "reader", "--all-keys", "--read-only")
    cloudctl("backup", file)
    cloudctl("token", "revoke", "reader")
    restore = ("restore", file, "--replace", "--all", "--yes")
    assert "may have been revoked: reader. To bring them back" in cloudctl(*restore).err
    assert len(world.node().store.tokens) == 0
    done = json.loads(cloudctl(*restore, "--revive-tokens", "-o", "json").out)
    assert (done["tokens"], done["history_rules"]) == ({"reader": "restored"}, 1)


@pytest.mark.medium
def test_the_question_lists_the_tokens_that_come_back(
    world: RealWorld, cloudctl: Cloudctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloudctl("token", "create", "taken", "--all-keys")
    tokens = [
        saved("shop", prefixes=["shop/run/"], read_prefixes=["shared/"]),
        saved("day", read_only=True, expires_in_ms=86_400_000),
        saved("minute", expires_in_ms=60_000),
        saved("taken"),
    ]
    file = backup_with(tmp_path, tokens=tokens, history_rules=[])
    answer(monkeypatch, "n")
    asked = cloudctl("restore", file, "--replace", "--revive-tokens")
    assert (
        "These tokens come back, even if they were revoked after the backup:\n"
        "  day: read; (all keys); expires in 23h 0m\n"
        "  shop: read, write; shop/run/ (read only: shared/)\n"
        "The history's rules are replaced by the 0 in this backup.\n"
    ) in asked.err
    assert (asked.status, len(world.node().store), len(world.node().store.tokens)) == (1, 0, 1)

    answer(monkeypatch, "y")
    assert cloudctl("restore", file, "--replace", "--revive-tokens").err.splitlines()[-3:] == [
        "These tokens work again: day, shop. Revoke those that should not.",
        "These tokens have expired since the backup: minute.",
        "Warning: these tokens are not restored, because other tokens have their names or subjects: taken.",
    ]


@pytest.mark.thorough
def test_other_commands_take_only_the_keys(world: RealWorld, cloudctl: Cloudctl, tmp_path: Path) -> None:
    file = backup_with(tmp_path, tokens=[saved("shop")], history_rules=[])
    for words in (
        ("import", file),
        ("import", file, "--format", "ndjson"),
        ("apply", file, "--only", "app/", "--yes"),
    ):
        assert cloudctl(*words).status == 0, words
        assert cloudctl("list", "-o", "plain").out.split() == [b"app/a"]
        cloudctl("delete", "app/a")
    restored = cloudctl("restore", file, "--keys-only", "--yes", "-o", "json")
    assert list(json.loads(restored.out)) == ["restored", "revision"]
    assert (world.value("app/a"), len(world.node().store.tokens)) == (b"1", 0)


@pytest.mark.parametrize(
    ("fields", "message"),
    [({}, "has only keys"), ({"tokens": [{"name": "shop"}], "history_rules": []}, "is damaged at line 1")],
)
def test_a_file_without_usable_tokens_is_not_sent(
    cloudctl: Cloudctl, tmp_path: Path, fields: dict, message: str
) -> None:
    refused = cloudctl("restore", backup_with(tmp_path, **fields), "--all", "--yes")
    assert (refused.status, message in refused.err, "Nothing was sent" in refused.err) == (1, True, True)


def test_a_restore_that_may_have_let_applications_in_is_not_repeated_silently(
    network: Network, cloudctl: Cloudctl, tmp_path: Path
) -> None:
    network.serve(SERVER, problem(504, "outcome_unknown"))
    unknown = cloudctl("restore", backup_with(tmp_path, tokens=[], history_rules=[]), "--yes")
    assert (unknown.status, len(network.requests())) == (6, 1)
    assert "You can repeat the restore" in unknown.err


def test_verify_counts_and_checks_the_tokens_even_without_all(cloudctl: Cloudctl, tmp_path: Path) -> None:
    file = backup_with(tmp_path, tokens=[saved("shop"), saved("ann")], history_rules=[])
    assert b"1 key and 2 tokens" in cloudctl("restore", file, "--verify").out
    file = backup_with(tmp_path, tokens=[{"name": "shop"}], history_rules=[])
    assert "is damaged at line 1" in cloudctl("restore", file, "--verify").err


@pytest.mark.medium
def test_after_a_restore_the_history_says_that_earlier_versions_are_gone(
    world: RealWorld, cloudctl: Cloudctl, tmp_path: Path
) -> None:
    def gaps(*words: str) -> list[tuple[str, int]]:
        return [
            (gap["key"], gap["revision"]) for gap in json.loads(cloudctl("history", *words, "-o", "json").out)["gaps"]
        ]

    assert "no such change" in cloudctl("history", "--since", "1h").err
    restored = json.loads(cloudctl("restore", backup_with(tmp_path), "-o", "json").out)["revision"]
    for words in (["app/a"], ["app/"], ["app/a", "--by", "ann"], ["deleted-earlier"]):
        said = cloudctl("history", *words, "--since", "365d").err
        assert "are gone" in said and "no such change" not in said, words

    world.pass_time(5.0)
    assert cloudctl("put", "app/a", "2").status == cloudctl("put", "app/new", "1").status == 0
    assert gaps("app/") == gaps("app/a", "--since", "1h") == [("app/a", restored)]
    assert gaps("app/", "--since", "3s") == gaps("app/", "--since", str(restored)) == []


def test_a_restore_sends_its_note(network: Network, cloudctl: Cloudctl, tmp_path: Path) -> None:
    network.serve(SERVER, always=raw(200, b'{"restored":1,"revision":9}'))
    assert cloudctl("restore", backup_with(tmp_path), "-m", "ticket 9").status == 0
    assert network.seen[-1].headers["minicloud-note"] == "ticket%209"
