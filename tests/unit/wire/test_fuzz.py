"""Valid lines with changed bytes either raise WireError or decode to something that can be encoded and decoded again."""

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minicloud.wire.entries import decode_entries, encode_entries
from minicloud.wire.errors import WireError
from minicloud.wire.fields import is_host_port, is_id
from minicloud.wire.handshake import decode_handshake, encode_handshake
from minicloud.wire.messages import decode_message, encode_message
from minicloud.wire.snapshots import (
    SnapshotItems,
    SnapshotOutcomes,
    decode_snapshot_payload,
    encode_items,
    encode_outcomes,
)
from tests.unit.wire import strategies

CODECS = {
    "message": (encode_message, decode_message, strategies.messages),
    "entries": (encode_entries, decode_entries, st.lists(strategies.entries(), min_size=1, max_size=3)),
    "items": (lambda part: encode_items(part.records), decode_snapshot_payload, strategies.items.map(SnapshotItems)),
    "outcomes": (
        lambda part: encode_outcomes(part.outcomes),
        decode_snapshot_payload,
        strategies.remembered.map(SnapshotOutcomes),
    ),
    "handshake": (encode_handshake, decode_handshake, strategies.handshakes),
}
PIECES = [
    *(b"", b"0", b"-", b"9" * 30, b"true", b"null", b"NaN", b"1e400", b'"', b"\\u", b"\\ud800", b"{", b"}", b"[", b"]"),
    *(b",", b":", b"\xff", b"\xed\xa0\x80", b"\x00", b" ", b'"type":', b'"term":1,', b"[" * 3000),
]

# Drawn, not parametrized: pytest-twisted wraps a @given test once for each parameter, and the second wrapping fails.
codec_names = st.sampled_from(sorted(CODECS))


@st.composite
def mutations(draw, line):
    for _ in range(draw(st.integers(1, 3))):
        start = draw(st.integers(0, len(line)))
        end = draw(st.integers(start, min(len(line), start + 8)))
        piece = draw(st.sampled_from(PIECES) | st.binary(max_size=4) | st.just(line[start : start + 40]))
        line = line[:start] + piece + line[end:]
    return line.replace(b"\n", b" ")  # a newline ends a line, so no line contains one


@pytest.mark.thorough
@settings(max_examples=3 * settings.default.max_examples)
@given(name=codec_names, data=st.data())
def test_a_changed_line_is_rejected_or_can_be_encoded_again(name, data):
    encode, decode, originals = CODECS[name]
    line = data.draw(mutations(encode(data.draw(originals))))
    with contextlib.suppress(WireError):
        meaning = decode(line)
        assert decode(encode(meaning)) == meaning


@given(name=codec_names, line=st.binary(max_size=200))
def test_random_bytes_are_rejected(name, line):
    _encode, decode, _originals = CODECS[name]
    with pytest.raises(WireError) as caught:
        decode(line)
    assert str(caught.value).isprintable()


@given(strategies.ids, strategies.addresses)
def test_valid_ids_and_addresses_pass_the_checks_but_not_with_a_newline(node_id, address):
    assert is_id(node_id)
    assert is_host_port(address)
    assert not is_id(node_id + "\n")
    assert not is_host_port(address + "\n")
    assert not is_host_port(node_id)
