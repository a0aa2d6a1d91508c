"""What a forked child makes of the keys that it finds at its first use of the settings."""

from dataclasses import dataclass, field
from pathlib import Path
from secrets import token_hex

import pytest

from minicloud.client.services.prefix_reader import PrefixState
from minicloud.client.settings.binding.model_types import type_of_model
from minicloud.client.settings.cache import SettingsCache
from minicloud.client.settings.last_good import LastGoodSettings
from tests.unit.client.settings.program import Shop

TYPO = "8o"


def keys(port: object, revision: int, written_at: int = 0) -> PrefixState:
    return PrefixState({"a/": {"a/port": str(port).encode()}}, revision, written_at or revision)


def last_good(*states: PrefixState, cache: Path | None = None) -> LastGoodSettings:
    file = None if cache is None else SettingsCache(str(cache), ["a:9001"], ["a/"])
    made = LastGoodSettings(type_of_model(Shop), ["a/"], [], file)
    for state in states:
        made.take(state)
    return made


def seen_by(child: LastGoodSettings) -> tuple[int, bool]:
    return child.status.settings.port, child.status.may_lack_valid_change


def test_a_child_and_its_child_begin_with_the_cache_and_never_write_it(tmp_path: Path) -> None:
    cache = tmp_path / "cache"
    at_fork = last_good(keys(1, 1), keys(TYPO, 2), cache=cache)
    last_good(keys(2, 3), cache=cache)
    child = at_fork.for_child()
    assert (seen_by(child), child.status.refusal) == ((2, False), None)
    last_good(keys(3, 4), cache=cache)
    saved = cache.read_bytes()
    grandchild = child.for_child()
    grandchild.take(keys(TYPO, 5))
    assert seen_by(grandchild) == (3, False)
    grandchild.take(keys(4, 6))
    assert (seen_by(grandchild), cache.read_bytes()) == ((4, False), saved)


def test_a_child_returns_to_the_keys_of_its_fork_if_the_cluster_does(tmp_path: Path) -> None:
    at_fork = last_good(keys(1, 1), cache=tmp_path / "cache")
    last_good(keys(2, 2), cache=tmp_path / "cache")
    child = at_fork.for_child()
    child.take(keys(1, 3))
    assert seen_by(child) == (1, False)


@pytest.mark.parametrize(("saved_at", "port"), [(4, 1), (6, 2), (8, 1)], ids=["older", "missed", "ahead"])
def test_a_child_that_has_skipped_a_valid_change_finds_it_in_the_cache(
    tmp_path: Path, saved_at: int, port: int
) -> None:
    child = last_good(keys(1, 1), cache=tmp_path / "cache").for_child()
    child.take(keys(1, 5))
    child.take(keys(TYPO, 7))
    last_good(keys(2, saved_at), cache=tmp_path / "cache")
    child.retry()
    assert (seen_by(child), child.status.refusal is None) == ((port, False), False)


@pytest.mark.parametrize("contents", [None, b"", b"another file"])
def test_a_child_that_no_cache_helps_may_lack_a_change_until_the_keys_are_valid(tmp_path: Path, contents) -> None:
    at_fork = last_good(keys(1, 1), cache=None if contents is None else tmp_path / "cache")
    (tmp_path / "cache").write_bytes(contents or b"")
    child = at_fork.for_child()
    child.take(keys(TYPO, 3))
    grandchild = child.for_child()
    grandchild.take(keys(TYPO, 3))
    assert seen_by(child) == seen_by(grandchild) == (1, True)
    child.take(keys(2, 4))
    child.take(keys(TYPO, 5))
    assert seen_by(child) == (2, False)


@pytest.mark.parametrize(("written_at", "may_lack"), [(2, False), (4, True)], ids=["the same typo", "an undone fix"])
def test_a_child_that_is_forked_during_a_typo_lacks_nothing_while_it_lasts(written_at: int, may_lack: bool) -> None:
    child = last_good(keys(1, 1), keys(TYPO, 2)).for_child()
    child.retry()
    child.take(keys(TYPO, 5, written_at))
    child.take(keys("9o", 6))
    assert seen_by(child) == (1, may_lack)


def test_a_child_keeps_the_random_default_of_its_parent() -> None:
    @dataclass
    class Signed:
        port: int
        signing_key: str = field(default_factory=token_hex)

    parent = LastGoodSettings(type_of_model(Signed), ["a/"], [])
    parent.take(keys(1, 1))
    child = parent.for_child()
    child.take(keys(2, 2))
    assert child.status.settings == Signed(2, parent.status.settings.signing_key)
