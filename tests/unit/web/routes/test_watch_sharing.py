"""Watchers share the encoding of changes, but only where they would get the same bytes."""

import pytest

from minicloud.kv.commands import Forget, GrantLease, Put, PutMany, Restore, Stage
from minicloud.kv.watch import buffer
from minicloud.kv.watch.encoded_batches import ENTRY_BYTES, EncodedBatches
from minicloud.web.routes import watch
from tests.unit.web.watchers import Watcher

pytestmark = pytest.mark.medium


@pytest.fixture
def encoded_keys(monkeypatch):
    """The key of each event that has been encoded."""
    keys = []
    encode = watch._event

    def note_and_encode(node, keys_only, change, ends_revision):
        keys.append(change.key)
        return encode(node, keys_only, change, ends_revision)

    monkeypatch.setattr(watch, "_event", note_and_encode)
    return keys


def put_many(keys, ttl_ms=0):
    return PutMany(tuple((key, b"", ttl_ms) for key in keys))


@pytest.mark.parametrize("ttl_ms", [0, 60_000])
def test_a_revision_of_several_parts_is_encoded_once(world, encoded_keys, monkeypatch, ttl_ms):
    monkeypatch.setattr(buffer, "MAX_PART_CHANGES", 2)
    watchers = [Watcher(world) for _ in range(3)]
    world.apply(put_many("abcde", ttl_ms))
    first, *others = (watcher.until(5) for watcher in watchers)
    assert others == [first, first]
    assert encoded_keys == list("abcde")


def test_watchers_that_are_behind_share_the_encoding(world, encoded_keys):
    watchers = [Watcher(world) for _ in range(3)]
    for watcher in watchers:
        watcher.stop_reading()
    world.put("a")
    world.put("b")
    for watcher in watchers:
        watcher.read_again()
        watcher.until(2)
        world.pass_time(1)
    assert encoded_keys == ["a", "b"]


def test_watchers_of_other_keys_or_from_other_positions_get_their_own_events(world, monkeypatch):
    monkeypatch.setattr(buffer, "MAX_PART_CHANGES", 1)
    start = world.put("x")
    world.apply(put_many(["a", "ab"]))

    def ends(query, count):
        return {data["key"]: data["ends_revision"] for _, _, data in Watcher(world, query).until(count)}

    assert ends(f"?prefix=a&from={start}", 2) == {"a": False, "ab": True}
    assert ends(f"?key=a&from={start}", 1) == {"a": True}
    assert ends(f"?prefix=a&from={start + 1}.1", 1) == {"ab": True}


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("has_lease", [False, True])
def test_a_later_watcher_learns_the_time_that_is_left_then(world, has_lease):
    world.apply(GrantLease(30_000))
    start = world.revision()
    live = Watcher(world)
    world.apply(Put("k", b"", lease=start) if has_lease else Put("k", b"", ttl_ms=30_000))
    live.until(1)
    world.pass_time(5)
    late = Watcher(world, f"?from={start}")
    left_s = [float(watcher.until(1)[0][2]["expires_in"].removesuffix("s")) for watcher in (live, late)]
    assert left_s == pytest.approx([30, 25], abs=0.5)


@pytest.mark.parametrize(
    "commands",
    [[Forget("k")], [Stage("r", 0, (("a", b"", 0),)), Restore("r", 1)]],
    ids=["forget", "restore"],
)
def test_removed_values_are_neither_kept_nor_sent(world, commands):
    live = Watcher(world)
    paused = Watcher(world)
    paused.stop_reading()
    world.apply(Put("k", b"secret"), Put("k", b"new"))
    live.until(2)
    encoded = world.node().watch_buffer.encoded
    assert encoded.byte_size > 0
    world.apply(*commands)
    paused.read_again()
    world.pass_time(0.1)
    assert b"secret" not in paused.received
    assert paused.blocks[-1].startswith(": compacted")
    assert encoded.byte_size == 0


def test_the_oldest_batches_make_room():
    batches = EncodedBatches(max_bytes=2 * (ENTRY_BYTES + 1))
    for name in "abcc":
        batches.put(name, name.encode(), valid_until=1)
    assert [batches.get(name, now=0) for name in "abc"] == [None, b"b", b"c"]
    large = bytes(10 * ENTRY_BYTES)
    batches.put("d", large, valid_until=1)
    assert [batches.get(name, now=0) for name in "bcd"] == [None, None, large]


def test_a_watcher_with_keys_only_gets_the_same_events_without_their_values(world):
    world.put("listed", b"secret")
    queries = ["?initial", "?initial&keys_only", "?initial"]
    watchers = [Watcher(world, query) for query in queries]
    one_key = Watcher(world, "?key=listed&initial&keys_only")
    world.put("text", b"secret")
    world.put("bytes", b"\xffsecre")
    world.ask("DELETE", "/kv/text")
    whole, bare, whole_again = (watcher.until(5) for watcher in watchers)
    assert whole == whole_again
    assert one_key.until(2) == bare[:2]
    for name, _, data in whole:
        if name == "put":
            assert data.pop("value", None) or data.pop("value_base64")
            data["size_bytes"] = 6
    assert bare == whole
