"""``backup --all`` and ``restore --all``, with the real routes of a simulated cluster."""

import json
from pathlib import Path

import pytest

from tests.support.scripted_servers import Network, problem
from tests.support.world import WALL_CLOCK, RealWorld
from tests.unit.cli.in_process import SERVER, Cloudctl, answer
from tests.unit.cli.real_routes import simulated_cluster, token_file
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


@pytest.mark.thorough
def test_a_backup_token_saves_all_and_a_revoked_token_comes_back(
    world: RealWorld, cloudctl: Cloudctl, tmp_path: Path
) -> None:
    file = str(tmp_path / "backup.ndjson")
    reader = token_file(cloudctl, tmp_path, "reader", "--read-only")
    nightly = token_file(cloudctl, tmp_path, "nightly", "--backup")
    refused = cloudctl("backup", file, "--all", "--token-file", reader)
    assert (refused.status, "created with --backup" in refused.err, Path(file).exists()) == (1, True, False)
    made = cloudctl("backup", file, "--all", "--token-file", nightly)
    assert made.err == "0 keys saved, with the tokens and the history's rules\n"

    cloudctl("token", "revoke", "reader")
    assert "needs the administrator's token" in cloudctl("restore", file, "--all", "--yes", "--token-file", nightly).err
    done = json.loads(cloudctl("restore", file, "--all", "--yes", "-o", "json").out)
    assert (done["tokens"], done["history_rules"]) == ({"reader": "restored", "nightly": "exists"}, 1)
    assert cloudctl("backup", file, "--token-file", reader).status == 0


def test_the_question_lists_the_tokens_that_come_back(
    world: RealWorld, cloudctl: Cloudctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloudctl("token", "create", "taken")
    tokens = [
        saved("shop", prefixes=["shop/run/"], read_prefixes=["shared/"]),
        saved("day", read_only=True, expires_in_ms=86_400_000),
        saved("minute", expires_in_ms=60_000),
        saved("taken"),
    ]
    file = backup_with(tmp_path, tokens=tokens, history_rules=[])
    answer(monkeypatch, "n")
    asked = cloudctl("restore", file, "--all")
    assert (
        "These tokens come back, even if they were revoked after the backup:\n"
        "  day: read; (all keys); expires in 23h 0m\n"
        "  shop: read, write; shop/run/ (read only: shared/)\n"
        "The history's rules are replaced by the 0 in this backup.\n"
    ) in asked.err
    assert (asked.status, len(world.node().store), len(world.node().store.tokens)) == (1, 0, 1)

    answer(monkeypatch, "y")
    assert cloudctl("restore", file, "--all").err.splitlines()[-3:] == [
        "These tokens work again: day, shop. Revoke those that should not.",
        "These tokens have expired since the backup: minute.",
        "Warning: these tokens are not restored, because other tokens have their names: taken.",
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
    restored = cloudctl("restore", file, "--yes", "-o", "json")
    assert "Only --all restores those" in restored.err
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
    unknown = cloudctl("restore", backup_with(tmp_path, tokens=[], history_rules=[]), "--all", "--yes")
    assert (unknown.status, len(network.requests())) == (6, 1)
    assert "You can repeat the restore" in unknown.err


def test_verify_counts_and_checks_the_tokens_even_without_all(cloudctl: Cloudctl, tmp_path: Path) -> None:
    file = backup_with(tmp_path, tokens=[saved("shop"), saved("ann")], history_rules=[])
    assert b"1 key and 2 tokens" in cloudctl("restore", file, "--verify").out
    file = backup_with(tmp_path, tokens=[{"name": "shop"}], history_rules=[])
    assert "is damaged at line 1" in cloudctl("restore", file, "--verify").err
