"""The log in memory: appending, truncation, compaction and batches."""

from __future__ import annotations

import weakref

import pytest

from minicloud.raft.configuration import Configuration
from minicloud.raft.entries import Batch, Entry, EntryKind, SnapshotMeta
from minicloud.raft.log import ENTRY_OVERHEAD_BYTES, MAX_ENCODED_BYTES, MAX_FREED_ENTRIES, RaftLog, entry_bytes
from tests.unit.raft.network import voters


def entry(index: int, term: int = 1, data: bytes = b"x") -> Entry:
    return Entry(term, index, data=data)


def configuration_entry(index: int, node_ids: str, term: int = 1) -> Entry:
    return Entry(term, index, kind=EntryKind.CONFIGURATION, configuration=voters(node_ids))


def log(*terms: int) -> RaftLog:
    return RaftLog(None, [entry(index, term) for index, term in enumerate(terms, start=1)])


def meta(index: int, term: int = 1, node_ids: str = "abc", configuration_index: int = 1) -> SnapshotMeta:
    return SnapshotMeta(index, term, voters(node_ids), configuration_index)


def test_an_empty_log_ends_at_zero() -> None:
    """Paper, figure 2: the first index is 1."""
    empty = RaftLog(None, ())
    assert (empty.first_index, empty.last_index, empty.last_term, empty.stable_index) == (1, 0, 0, 0)
    assert empty.matches(0, 0) and empty.term_at(1) is None and empty.configuration == Configuration()
    assert empty.unstable(100) == [] and empty.batch(1, 100).entries == []


@pytest.mark.parametrize(
    ("index", "term", "expected"), [(3, 2, True), (9, 1, False), (1, 3, True), (2, 2, False), (4, 2, True)]
)
def test_logs_are_compared_by_their_last_term_and_then_by_length(index: int, term: int, expected: bool) -> None:
    """Paper, section 5.4.1."""
    assert log(1, 1, 2).is_up_to_date(index, term) is expected


def test_appended_entries_are_unstable_until_they_are_on_disk() -> None:
    """Thesis, section 10.2.1."""
    some = log(1)
    some.append([entry(2, 3)])
    assert [batch.entries for batch in some.unstable(100)] == [[entry(2, 3)]] and some.stable_index == 1
    some.stable_index = 2
    assert some.unstable(100) == []


def test_gaps_and_decreasing_terms_are_rejected() -> None:
    """Paper, figure 3, Log Matching."""
    for wrong in (entry(3, 2), entry(2, 1), entry(1, 2)):
        with pytest.raises(AssertionError):
            log(2).append([wrong])


def test_truncation_removes_entries_with_their_size_and_configurations() -> None:
    """Paper, figure 2, step 3; thesis, section 4.1."""
    some = RaftLog(None, [configuration_entry(1, "a"), entry(2), configuration_entry(3, "ab"), entry(4)])
    some.append([configuration_entry(5, "abc")])
    assert (some.configuration_index, some.configuration) == (5, voters("abc"))
    some.truncate_from(3)
    assert (some.configuration_index, some.configuration) == (1, voters("a"))
    assert (some.last_index, some.stable_index) == (2, 2)
    assert some.byte_size == ENTRY_OVERHEAD_BYTES + entry_bytes(entry(2))
    with pytest.raises(AssertionError):
        some.truncate_from(0)


def test_compaction_keeps_the_last_term_and_the_current_configuration() -> None:
    """Paper, section 7."""
    some = RaftLog(None, [configuration_entry(1, "a"), configuration_entry(2, "ab"), entry(3, 2), entry(4, 3)])
    some.compact(3)
    assert (some.first_index, some.base_term, some.term_at(3), some.term_at(2)) == (4, 2, 2, None)
    assert some.configuration_at(3) == (2, voters("ab"))
    assert some.byte_size == entry_bytes(entry(4))
    some.compact(1)
    assert some.first_index == 4
    with pytest.raises(AssertionError):
        some.between(3, 4)
    with pytest.raises(AssertionError):
        some.compact(9)


def test_the_configuration_at_any_index_is_known() -> None:
    """Thesis, section 4.1: which one is committed depends on the commit index."""
    some = RaftLog(None, [configuration_entry(1, "a"), entry(2), configuration_entry(3, "ab")])
    assert [some.configuration_at(index)[0] for index in (0, 1, 2, 3, 4)] == [0, 1, 1, 3, 3]
    from_snapshot = RaftLog(meta(5, configuration_index=4), ())
    assert from_snapshot.configuration_at(2) == (4, voters("abc"))


def test_the_snapshots_configuration_replaces_older_ones_in_the_kept_entries() -> None:
    """Thesis, section 4.1: the newest configuration in the log is in force."""
    kept = [
        configuration_entry(3, "ab"),
        entry(4),
        configuration_entry(5, "abc"),
        entry(6),
        configuration_entry(7, "bc"),
    ]
    again = RaftLog(meta(6, node_ids="abc", configuration_index=5), [entry(2), *kept])
    assert (again.configuration_index, again.configuration.voters) == (7, ("b", "c"))
    assert [index for index, _ in again._configurations] == [5, 7]
    again.truncate_from(7)
    assert (again.configuration_index, again.configuration.voters) == (5, ("a", "b", "c"))


def test_a_log_begins_after_its_snapshot_or_with_the_kept_entries() -> None:
    """Paper, section 7: the oldest kept entry becomes the base."""
    assert RaftLog(meta(5, 2), ()).last_term == 2
    from_snapshot = RaftLog(meta(5, 2), [entry(6, 3)])
    assert (from_snapshot.first_index, from_snapshot.last_index) == (6, 6)
    kept = RaftLog(meta(5, 2), [entry(index, 2) for index in range(3, 8)])
    assert (kept.first_index, kept.last_index, kept.term_at(3), kept.stable_index) == (4, 7, 2, 7)


def test_an_installed_snapshot_starts_a_new_log() -> None:
    """Paper, figure 13, step 7."""
    some = log(1, 1, 1)
    some.reset_to(meta(9, 4))
    assert (some.first_index, some.last_index, some.last_term, some.byte_size) == (10, 9, 4, 0)
    assert some.stable_index == 9 and some.configuration_index == 1


def test_batches_are_bounded_but_have_at_least_one_entry() -> None:
    """Thesis, section 10.2.2."""
    some = log(1, 1, 1, 1)
    size = entry_bytes(entry(1))
    assert [item.index for item in some.batch(2, 2 * size).entries] == [2, 3]
    assert [item.index for item in some.batch(2, 1).entries] == [2]
    assert [item.index for item in some.batch(2, 100 * size).entries] == [2, 3, 4]


def test_entries_appended_together_are_sent_and_stored_in_their_original_encoding() -> None:
    some = log(1)
    together = [entry(2), entry(3)]
    some.append(together, b"2 and 3")
    some.append([entry(4)], b"4")
    assert [(batch.encoded, batch.entries) for batch in some.unstable(1 << 20)] == [
        (b"2 and 3", together),
        (b"4", [entry(4)]),
    ]
    assert some.batch(3, 1 << 20).encoded == b"", "a part of them is encoded again"
    some.truncate_from(3)
    some.append([entry(3, 2)])
    assert some.batch(2, 1 << 20) == Batch([entry(2), entry(3, 2)], b"", 2 * entry_bytes(entry(2)))


def test_old_encodings_are_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("minicloud.raft.log.MAX_ENCODED_BYTES", 25)
    some = log()
    for index in range(1, 6):
        some.append([entry(index)], b"." * 10)
    assert [bool(some.batch(index, 1 << 20).encoded) for index in range(1, 6)] == [False, False, False, True, True]


def test_released_encodings_make_room_for_new_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("minicloud.raft.log.MAX_ENCODED_BYTES", 25)
    some = log()
    some.append([entry(1)], b"." * 10)
    some.append([entry(2), entry(3)], b"." * 10)
    some.release_encoded(2)
    assert not some.batch(1, 1 << 20).encoded
    some.append([entry(4)], b"." * 10)
    assert some.batch(2, 1 << 20).encoded


def test_encodings_are_released_and_freed_in_small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("minicloud.raft.log.MAX_FREED_ENTRIES", 2)
    commands = weakref.WeakValueDictionary()
    some = log()
    for index in range(1, 5):
        some.append([Entry(1, index, commands.setdefault(index, set()))], b"encoded")
    some.compact(4)
    for _ in range(2):
        some.free()  # Afterwards, only the cached batches refer to the commands.
    some.release_encoded(4)
    assert some.has_encoded
    assert len(commands) == 4
    some.free()
    assert len(commands) == 2


def test_compacted_entries_are_freed_in_small_steps() -> None:
    """Freeing a million entries at once would block the reactor for 100 ms."""
    some = log(*[1] * 10_000)
    some.compact(9_000)
    assert (some.first_index, some.last_index, some.byte_size) == (9_001, 10_000, 1_000 * entry_bytes(entry(1)))
    held = [len(some._entries)]
    while len(some._entries) > 1_000:
        some.free()
        held.append(len(some._entries))
        assert some.between(9_001, 9_002) == [entry(9_001), entry(9_002)] and some.term_at(9_000) == 1
    assert held == [10_000, 8_000, 6_000, 4_000, 2_000, 1_000]
    some.reset_to(meta(20_000))
    some.append([entry(20_001)])
    assert some.between(20_001, 20_001) == [entry(20_001)] and some.byte_size == entry_bytes(entry(1))


@pytest.mark.parametrize(
    ("index", "term", "expected"), [(6, 3, 6), (6, 2, 4), (6, 1, 2), (3, 2, 3), (99, 9, 6), (6, 0, 0), (0, 0, 0)]
)
def test_the_last_entry_of_a_term_is_found(index: int, term: int, expected: int) -> None:
    """Paper, end of section 5.3."""
    assert log(1, 1, 2, 2, 3, 3).last_index_at_or_below(index, term) == expected


def test_the_search_for_a_term_stops_at_the_compacted_entries() -> None:
    """Paper, section 7."""
    some = log(1, 1, 2)
    some.compact(2)
    assert some.last_index_at_or_below(1, 1) == 2


def test_a_log_that_a_snapshot_replaces_frees_its_encoded_batches_step_by_step() -> None:
    """They may be the last references to 50,000 compacted entries."""
    commands = weakref.WeakValueDictionary()
    log = RaftLog(None, [])
    for index in range(1, 3 * MAX_FREED_ENTRIES + 1):
        log.append([Entry(1, index, commands.setdefault(index, set()))], b"encoded")
    log.compact(log.last_index)
    for _ in range(3):
        log.free()
    log.reset_to(SnapshotMeta(10**6, 1, Configuration(), 1))
    for steps_left in (3, 2, 1, 0):
        assert len(commands) == steps_left * MAX_FREED_ENTRIES
        log.free()


def test_the_size_of_a_cached_batch_is_that_of_its_own_entries() -> None:
    """Flow control counts it."""
    raft_log = log(1, 1)
    new = [entry(3), entry(4)]
    raft_log.append(new, b"encoded")
    assert raft_log.batch(3, 2 * entry_bytes(entry(3))) == Batch(new, b"encoded", 2 * entry_bytes(entry(3)))


def test_a_cached_batch_is_split_if_it_is_too_large_unless_it_has_only_one_entry() -> None:
    raft_log = log()
    raft_log.append([entry(1)], b"one")
    raft_log.append([entry(2), entry(3)], b"two")
    assert [(len(batch.entries), batch.encoded) for batch in raft_log.unstable(1)] == [(1, b"one"), (1, b""), (1, b"")]


@pytest.mark.parametrize(
    "drop",
    [
        pytest.param(lambda raft_log: raft_log.release_encoded(2), id="released"),
        pytest.param(lambda raft_log: raft_log.truncate_from(2), id="truncated"),
        pytest.param(lambda raft_log: raft_log.reset_to(meta(2)), id="replaced"),
        pytest.param(lambda raft_log: None, id="pushed out"),
    ],
)
def test_the_cache_holds_exactly_its_limit_after_earlier_encodings_are_dropped(drop) -> None:
    raft_log = log()
    half = bytes(MAX_ENCODED_BYTES // 2)
    for index in (1, 2):
        raft_log.append([entry(index)], half)
    drop(raft_log)
    first = raft_log.last_index + 1
    for index in (first, first + 1):
        raft_log.append([entry(index)], half)
    assert raft_log.batch(first, 1).encoded
    raft_log.append([entry(first + 2)], b"1")
    assert [bool(raft_log.batch(index, 1).encoded) for index in range(first, first + 3)] == [False, True, True]


def test_an_encoding_beyond_the_limit_is_cached_alone() -> None:
    raft_log = log()
    raft_log.append([entry(1)], b"small")
    raft_log.append([entry(2)], bytes(MAX_ENCODED_BYTES + 1))
    assert [bool(raft_log.batch(index, 1).encoded) for index in (1, 2)] == [False, True]


def test_the_log_can_be_compacted_again_before_its_entries_are_freed() -> None:
    raft_log = log(1, 2, 3, 4, 5)
    for index in (2, 3):
        raft_log.compact(index)
    assert raft_log.between(4, 5) == [entry(4, 4), entry(5, 5)]
    assert raft_log.byte_size == 2 * entry_bytes(entry(4))


def test_a_log_may_begin_with_the_last_entry_of_its_snapshot() -> None:
    raft_log = RaftLog(meta(2), [entry(2), entry(3)])
    assert (raft_log.first_index, raft_log.last_index) == (3, 3)


def test_a_configuration_that_is_replaced_within_the_compacted_entries_is_forgotten() -> None:
    raft_log = RaftLog(None, [configuration_entry(1, "a"), configuration_entry(2, "ab"), entry(3)])
    raft_log.compact(2)
    assert raft_log.configuration_at(1) == (2, voters("ab"))
    assert raft_log.configurations_from(2) == [voters("ab")]


def test_sizes_are_right_after_entries_were_replaced() -> None:
    raft_log = log(1)
    raft_log.append([entry(2, data=bytes(1000))])
    raft_log.truncate_from(2)
    raft_log.append([entry(2), entry(3)])
    assert raft_log.byte_size == 3 * entry_bytes(entry(1))
    raft_log.reset_to(meta(9))
    raft_log.append([entry(10, data=bytes(1000))])
    assert raft_log.byte_size == entry_bytes(entry(10, data=bytes(1000)))


def test_compaction_keeps_the_configuration_that_an_uncommitted_one_may_fall_back_to() -> None:
    raft_log = RaftLog(None, [configuration_entry(1, "a"), entry(2), configuration_entry(3, "ab")])
    raft_log.compact(2)
    raft_log.truncate_from(3)
    assert raft_log.configuration == voters("a")
