import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from minicloud.common.json_lines import MAX_INT
from minicloud.common.limits import MAX_OPERATIONS, MAX_VALUE_BYTES_LIMIT
from minicloud.kv.idempotency import RememberedOutcome
from minicloud.kv.operations import MAX_RESULT_BYTES
from minicloud.kv.outcomes import AddDone, GetDone, TransactionDone
from minicloud.kv.records import Record
from minicloud.kv.views import MAX_SLICE_OUTCOMES, FrozenView
from minicloud.raft.configuration import Configuration
from minicloud.raft.entries import SnapshotMeta
from minicloud.wire import limits
from minicloud.wire.errors import WireError
from minicloud.wire.snapshots import (
    SnapshotFooter,
    SnapshotHeader,
    SnapshotItems,
    SnapshotOutcomes,
    SnapshotStaged,
    decode_snapshot_header,
    decode_snapshot_payload,
    encode_items,
    encode_outcomes,
    encode_snapshot_footer,
    encode_snapshot_header,
    encode_staged,
)
from tests.unit.wire.strategies import counts, ids, items, remembered, snapshot_metas

META = SnapshotMeta(5, 2, Configuration(), 1)
HEADER = encode_snapshot_header(SnapshotHeader("c1", META))
FOOTER = encode_snapshot_footer(SnapshotFooter(3))
ITEMS = encode_items({"k": Record(b"v", 4, 3, 2)})
TTLS = encode_items({"k": Record(b"v", 4, 3, 2, 500, 3)})
OUTCOMES = encode_outcomes([RememberedOutcome("one", b"\0", 4, AddDone(4, -1, created=True))])
STAGED = encode_staged("r", {"k": Record(b"v", 0, 0, 1, 500)})


@given(st.builds(SnapshotHeader, ids, snapshot_metas()))
def test_a_header_is_decoded_unchanged(header):
    assert decode_snapshot_header(encode_snapshot_header(header)) == header


@given(items)
def test_items_are_decoded_unchanged(some_items):
    decoded = decode_snapshot_payload(encode_items(some_items))
    assert decoded == SnapshotItems(some_items)
    assert list(decoded.records) == list(some_items)


@given(remembered)
def test_outcomes_are_decoded_unchanged(some_outcomes):
    assert decode_snapshot_payload(encode_outcomes(some_outcomes)) == SnapshotOutcomes(some_outcomes)


def test_staged_keys_are_decoded_unchanged():
    records = {"a": Record(b"v", 0, 0, 1, 500), "b": Record(b"", 0, 0, 1)}
    assert decode_snapshot_payload(encode_staged("r", records)) == SnapshotStaged("r", records)
    assert decode_snapshot_payload(encode_staged("r", {})) == SnapshotStaged("r", {})


@given(st.builds(SnapshotFooter, counts, counts, counts))
def test_a_footer_is_decoded_unchanged(footer):
    assert decode_snapshot_payload(encode_snapshot_footer(footer)) == footer


def test_the_format_on_disk_stays_the_same():
    assert HEADER == (
        b'{"type":"header","format":1,"cluster_id":"c1","snapshot":{"index":5,"term":2,'
        b'"configuration":{"members":[]},"configuration_index":1}}'
    )
    assert ITEMS == b'{"type":"items","items":[["k","dg==",4,3,2]]}'
    assert FOOTER == b'{"type":"footer","items":3}'
    assert TTLS == b'{"type":"items","items":[["k","dg==",4,3,2]],"ttls":{"k":[500,3]}}'
    assert OUTCOMES == (
        b'{"type":"outcomes","outcomes":[{"id":"one","fingerprint":"AA==","revision":4,'
        b'"outcome":{"type":"add","revision":4,"value":-1,"created":true}}]}'
    )
    assert STAGED == b'{"type":"staged","restore_id":"r","items":[["k","dg==",500]]}'
    assert encode_snapshot_footer(SnapshotFooter(3, 1, 2)) == b'{"type":"footer","items":3,"outcomes":1,"staged":2}'


def test_an_item_with_the_largest_value_fits_into_a_payload():
    largest = {'"' * 1024: Record(bytes(MAX_VALUE_BYTES_LIMIT), MAX_INT, MAX_INT, 1)}
    assert decode_snapshot_payload(encode_items(largest)) == SnapshotItems(largest)


def test_the_largest_outcome_fits_into_a_payload():
    record = Record(bytes(MAX_RESULT_BYTES // MAX_OPERATIONS), *[MAX_INT] * 5)
    outcome = TransactionDone(MAX_INT, False, (GetDone(record),) * MAX_OPERATIONS)
    largest = [RememberedOutcome("\0" * limits.MAX_REQUEST_ID_CHARACTERS, bytes(32), MAX_INT, outcome)]
    assert decode_snapshot_payload(encode_outcomes(largest)) == SnapshotOutcomes(largest)


@pytest.mark.thorough
def test_outcomes_of_one_slice_fit_into_a_payload():
    outcome = TransactionDone(MAX_INT, False, (AddDone(MAX_INT, -MAX_INT, False),) * MAX_OPERATIONS)
    view = FrozenView(0, 0, 0, [], [RememberedOutcome("x", b"", 1, outcome)] * MAX_SLICE_OUTCOMES)
    while part := view.next_outcomes():
        encode_outcomes(part)


@pytest.mark.parametrize("payload", [ITEMS, FOOTER])
def test_a_payload_that_is_not_a_header_is_rejected_as_the_header(payload):
    with pytest.raises(WireError, match="expected"):
        decode_snapshot_header(payload)


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"[]",
        b'{"type":"sessions","items":[]}',
        HEADER.replace(b'"format":1', b'"format":2'),
        HEADER.replace(b"c1", b""),
        HEADER.replace(b'"index":5', b'"index":0'),
        ITEMS.replace(b'"k"', b'""'),
        ITEMS.replace(b'"k"', b'"\\n"'),
        ITEMS.replace(b'"k"', b'"\\ud800"'),
        ITEMS.replace(b'"k"', b'"' + b"k" * 1025 + b'"'),
        ITEMS.replace(b'[["k"', b'[["k","",1,1,1],["k"'),
        ITEMS.replace(b"4,3,2", b"2,3,1"),
        ITEMS.replace(b"4,3,2", b"4,0,2"),
        ITEMS.replace(b"4,3,2", b"4,3,true"),
        ITEMS.replace(b"4,3,2", b"4,3"),
        ITEMS.replace(b"4,3,2", b"4,3,2,1"),
        ITEMS.replace(b"dg==", b"dg="),
        TTLS.replace(b"500", b"0"),
        TTLS.replace(b"[500,3]", b"[500,2]"),
        TTLS.replace(b"[500,3]", b"[500,5]"),
        TTLS.replace(b'{"k"', b'{"j"'),
        OUTCOMES.replace(b'"add"', b'"keyed"'),
        OUTCOMES.replace(b'"created":true', b'"created":1'),
        OUTCOMES.replace(b'{"id"', b'{"new":1,"id"'),
        STAGED.replace(b'"r"', b'""'),
        STAGED.replace(b'"k"', b'""'),
        STAGED.replace(b"500", b"-1"),
        FOOTER.replace(b"3", b"-3"),
        FOOTER.replace(b"3", b"3.0"),
        b'{"type":"items","items":' + b"[" * 100_000,
        json.dumps({"type": "items", "items": [["k", "A" * (MAX_VALUE_BYTES_LIMIT // 3 * 4 + 8), 1, 1, 1]]}).encode(),
    ],
)
def test_a_malformed_payload_is_rejected_in_one_printable_line(payload):
    with pytest.raises(WireError) as caught:
        decode_snapshot_payload(payload)
    assert str(caught.value).isprintable()


def test_a_snapshot_without_a_cluster_id_is_not_written():
    with pytest.raises(AssertionError):
        encode_snapshot_header(SnapshotHeader("", META))


@pytest.mark.thorough
def test_a_payload_longer_than_can_be_read_is_not_written():
    record = Record(bytes(MAX_VALUE_BYTES_LIMIT), 1, 1, 1)
    with pytest.raises(AssertionError):
        encode_items({"a": record, "b": record})
