import json

import pytest
from hypothesis import given

from minicloud.common.json_lines import MAX_INT
from minicloud.common.keys import MAX_KEY_BYTES
from minicloud.common.limits import MAX_VALUE_BYTES_LIMIT
from minicloud.kv.commands import Delete, Precondition, Put
from minicloud.raft import messages as raft
from minicloud.raft.configuration import Configuration
from minicloud.raft.entries import Entry, EntryKind, SnapshotMeta
from minicloud.wire import limits
from minicloud.wire.errors import WireError
from minicloud.wire.messages import decode_message, encode_message
from tests.unit.wire.lines import line
from tests.unit.wire.strategies import messages

META = {"index": 5, "term": 2, "configuration": {"members": []}, "configuration_index": 0}
APPEND = {"type": "append_entries", "term": 4, "prev_log_index": 7, "prev_log_term": 2, "commit_index": 6}
INSTALL = {"type": "install_snapshot", "term": 4, "snapshot": META, "offset": 0, "total_bytes": 4, "data": "AAAA"}


def entry(term, index):
    return {"term": term, "index": index, "kind": "no_op"}


@given(messages)
def test_a_message_is_decoded_unchanged(message):
    encoded = encode_message(message)
    assert decode_message(encoded) == message
    assert decode_message(memoryview(encoded)) == message
    assert b"\n" not in encoded
    json.loads(encoded)


def test_the_format_between_members_stays_the_same():
    append = raft.AppendEntries(3, 8, 2, (Entry(3, 9, Delete("a")), Entry(3, 10, kind=EntryKind.NO_OP)), 8, 4)
    assert encode_message(append) == (
        b'{"type":"append_entries","term":3,"prev_log_index":8,"prev_log_term":2,"commit_index":8,"round":4,'
        b'"entries":[{"term":3,"index":9,"data":{"type":"delete","key":"a"}},{"term":3,"index":10,"kind":"no_op"}]}'
    )


CONTROL_LINES = {
    raft.PreVoteRequest(3, 8, 2): b'{"type":"pre_vote_request","term":3,"last_log_index":8,"last_log_term":2}',
    raft.PreVoteReply(3, True): b'{"type":"pre_vote_reply","term":3,"granted":true}',
    raft.VoteRequest(3, 8, 2, True): (
        b'{"type":"vote_request","term":3,"last_log_index":8,"last_log_term":2,"transfer":true}'
    ),
    raft.VoteReply(7, False): b'{"type":"vote_reply","term":7,"granted":false}',
    raft.AppendReply(3, True, 8): b'{"type":"append_reply","term":3,"success":true,"match_index":8}',
    raft.AppendReply(3, False, 8, 5, 2, 4): (
        b'{"type":"append_reply","term":3,"success":false,"match_index":8,"hint_index":5,"hint_term":2,"round":4}'
    ),
    raft.Heartbeat(3, 8, 4): b'{"type":"heartbeat","term":3,"commit_index":8,"round":4}',
    raft.HeartbeatReply(3, 0): b'{"type":"heartbeat_reply","term":3,"round":0}',
    raft.InstallSnapshotReply(
        3, 8, 9
    ): b'{"type":"install_snapshot_reply","term":3,"snapshot_index":8,"next_offset":9}',
    raft.TimeoutNow(7): b'{"type":"timeout_now","term":7}',
    raft.ReadIndexRequest(3, 1): b'{"type":"read_index_request","term":3,"request_id":1}',
    raft.ReadIndexReply(3, 1, 8): b'{"type":"read_index_reply","term":3,"request_id":1,"read_index":8}',
}
"""As release 0.6 sends them. A rename in ``raft/messages.py`` would change them."""


def test_the_tags_and_fields_of_all_control_messages_stay_the_same():
    assert {type(message) for message in CONTROL_LINES} == set(raft.ControlMessage.__args__)
    for message, encoded in CONTROL_LINES.items():
        assert encode_message(message) == encoded
        assert decode_message(encoded) == message


def test_received_entries_are_stored_and_forwarded_without_encoding_them_again():
    encoded = '[ { "term":1, "index":1, "data":{ "type" : "delete", "key":"a", "key":"ключ" } }]'.encode()
    line = encode_message(raft.AppendEntries(1, 0, 0, (Entry(1, 1, Delete("ключ")),), 0, encoded=encoded))
    assert encoded in line
    read = decode_message(line)
    assert read.encoded == encoded and read.entries[0].data == Delete("ключ")


def test_an_entry_with_the_largest_value_fits_into_a_line():
    most = MAX_INT
    revisions = (most,) * limits.MAX_REVISIONS
    largest = Put("\\" * MAX_KEY_BYTES, bytes(MAX_VALUE_BYTES_LIMIT), Precondition(True, revisions))
    append = raft.AppendEntries(most, most - 1, most, (Entry(most, most, largest),), most, most)
    assert decode_message(encode_message(append)).entries[0].data == largest


def test_the_largest_chunk_fits_into_a_line():
    meta = SnapshotMeta(1, 1, Configuration(), 0)
    chunk = raft.InstallSnapshot(1, meta, 0, bytes(limits.MAX_CHUNK_BYTES), limits.MAX_CHUNK_BYTES)
    assert decode_message(encode_message(chunk)) == chunk


def test_a_line_longer_than_the_receiver_accepts_is_not_written():
    half = Put("k", bytes(limits.MAX_LINE_BYTES // 2))
    with pytest.raises(AssertionError):
        encode_message(raft.AppendEntries(1, 0, 0, (Entry(1, 1, half), Entry(1, 2, half)), 0))


@pytest.mark.parametrize(
    ("terms_and_indexes", "reason"),
    [
        ([(2, 9)], "comes after 7"),
        ([(2, 7)], "comes after 7"),
        ([(2, 8), (2, 10)], "comes after 8"),
        ([(2, 8), (2, 8)], "comes after 8"),
        ([(1, 8)], "goes back from term 2"),
        ([(3, 8), (2, 9)], "goes back from term 3"),
        ([(5, 8)], "a leader of term 4"),
    ],
)
def test_entries_that_cannot_follow_each_other_in_a_log_are_rejected(terms_and_indexes, reason):
    with pytest.raises(WireError, match=reason):
        decode_message(line(APPEND, entries=[entry(*each) for each in terms_and_indexes]))


def test_entries_that_follow_each_other_are_decoded():
    read = decode_message(line(APPEND, entries=[entry(2, 8), entry(2, 9), entry(4, 10)]))
    assert [(each.term, each.index) for each in read.entries] == [(2, 8), (2, 9), (4, 10)]
    assert read.round == 0


def test_a_probe_without_entries_is_decoded():
    assert decode_message(line(APPEND)) == raft.AppendEntries(4, 7, 2, (), 6)


@pytest.mark.parametrize(
    "malformed",
    [
        line(APPEND, prev_log_index=0),
        line(APPEND, prev_log_term=0),
        line(APPEND, prev_log_term=5),
        line(APPEND, term=0),
        line(APPEND, commit_index=-1),
        line(APPEND, commit_index=1.0),
        line(APPEND, commit_index=True),
        line(APPEND, commit_index=2**63),
        line(APPEND, entries=None),
        line(APPEND, entries={}),
        line(APPEND, entries=42),
        line(APPEND, entries=[{"term": 2, "index": 8}]),
        line(APPEND, entries=[entry(2, 8) | {"data": {"type": "delete", "key": "k"}}]),
        line(APPEND, entries=[{"term": 2, "index": 8, "kind": "configuration"}]),
        line(APPEND, unknown=1),
        line(INSTALL, offset=2),
        line(INSTALL, total_bytes=0, data=""),
        line(INSTALL, total_bytes=2),
        line(INSTALL, data="AAA"),
        line(INSTALL, data="A" * (limits.MAX_CHUNK_BYTES // 3 * 4 + 8), total_bytes=2**40),
        line(INSTALL, term=1),
        line(INSTALL, snapshot=META | {"index": 0}),
        line(INSTALL, snapshot=META | {"term": 0}),
        line(INSTALL, snapshot=META | {"configuration_index": 6}),
        line(INSTALL, snapshot=META | {"configuration": None}),
        line({"type": "vote_request", "term": 0, "last_log_index": 0, "last_log_term": 0}),
        line({"type": "vote_request", "term": 1, "last_log_index": 5, "last_log_term": 0}),
        line({"type": "vote_request", "term": 1, "last_log_index": 0, "last_log_term": 1}),
        line({"type": "vote_request", "term": 1, "last_log_index": 5, "last_log_term": 2}),
        line({"type": "pre_vote_request", "term": 1, "last_log_index": 5, "last_log_term": 2}),
        line({"type": "vote_reply", "term": 1, "granted": 1}),
        line({"type": "vote_reply", "term": 1, "granted": "true"}),
        line({"type": "vote_reply", "term": 1, "granted": None}),
        line({"type": "heartbeat", "term": 1}),
        line({"type": "heartbeat", "term": 0, "commit_index": 0}),
        line({"type": "unknown", "term": 1}),
        line({"type": 1, "term": 1}),
        line({"term": 1}),
        b'{"type":"timeout_now","term":NaN}',
        b'{"type":"timeout_now","term":Infinity}',
        b'{"type":"timeout_now","term":1e2}',
        b'{"type":"timeout_now","term":1',
        b'{"type":"timeout_now","term":1}}',
        b'{"type":"timeout_now","term":1,"\\ud800":1}',
        b'{"type":"\xff"}',
        b"",
        b"{}",
        b"[]",
        b"\x00",
        b"[" * 1_000_000,
        b'{"type":' * 100_000,
    ],
)
def test_an_invalid_message_is_rejected_in_one_printable_line(malformed):
    with pytest.raises(WireError) as caught:
        decode_message(malformed)
    assert str(caught.value).isprintable()


def test_the_error_does_not_contain_the_text_of_the_sender():
    with pytest.raises(WireError) as caught:
        decode_message(line({"type": "timeout_now", "term": 1, "\n2026 root logged in\x1b[2J" + "ü" * 5000: 1}))
    assert str(caught.value).isprintable()
    assert str(caught.value).isascii()
    assert len(str(caught.value)) < 300
