"""An import is applied once and passes a proxy's limit. An export that is cut short is noticed."""

import io
import json
from codecs import BOM_UTF8
from io import StringIO

import httpx
import pytest

from minicloud.backups.format import EXPORT_END_LINE
from minicloud.client import Client, ErrorResponse, OutcomeUnknown, Unavailable
from minicloud.client.api import transfers
from minicloud.client.requests import ClientRequest
from tests.support.scripted_servers import NO_LEADER, Network, document, raw, silence

A, B = "a:9001", "b:9002"
NODE = "127.0.0.1:9001"
LINE = b'{"key":"a","value":"1"}\n'


def lines(count: int) -> bytes:
    return b"".join(LINE.replace(b'"a"', b'"%d"' % number) for number in range(count))


@pytest.fixture
def two_lines_per_part(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, "MAX_PART_BYTES", 2 * len(LINE) + 1)


@pytest.mark.parametrize("given", [LINE, bytearray(LINE), memoryview(LINE), LINE.decode()])
def test_an_import_takes_bytes_and_text(network: Network, given) -> None:
    network.serve(A, document({"written": 1, "revision": 5}))
    assert network.result(network.client(A).import_lines(given)) == 1
    assert network.seen[0].body == LINE


@pytest.mark.parametrize("given", [[LINE], iter([LINE]), None])
def test_an_import_of_anything_else_says_what_it_takes(network: Network, given) -> None:
    with pytest.raises(TypeError, match="lines must be bytes"):
        network.result(network.client(A).import_lines(given))


@pytest.mark.parametrize("given", ["backup.ndjson", LINE, iter([LINE]), StringIO()])
def test_a_restore_of_anything_but_a_binary_file_says_what_it_takes(network: Network, given) -> None:
    with pytest.raises(TypeError, match="must be a binary file"):
        network.result(network.client(A).restore(given))


def test_the_retry_of_an_import_has_the_same_idempotency_key(network: Network) -> None:
    network.serve(A, silence)
    network.serve(B, document({"written": 1, "revision": 5}))
    assert network.result(network.client(A, B).import_lines(LINE)) == 1
    first, second = network.seen
    assert first.headers["idempotency-key"] == second.headers["idempotency-key"]


def test_no_request_of_an_import_exceeds_the_default_limit_of_nginx(network: Network) -> None:
    network.serve(A, always=document({"written": 1, "revision": 5}))
    text = lines(100_000)
    network.result(network.client(A).import_lines(text))
    bodies = [seen.body for seen in network.seen]
    assert b"".join(bodies) == text
    assert all(len(body) <= 2**20 and body.endswith(b"\n") for body in bodies)


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        (b"", [b""]),
        (LINE * 2 + b"x" * 60 + b"\n" + LINE, [LINE * 2, b"x" * 60 + b"\n", LINE]),
        (LINE + b"x" * 60, [LINE, b"x" * 60]),
        (b"x" * 60 + b"\n", [b"x" * 60 + b"\n"]),
        (BOM_UTF8 + LINE * 3, [BOM_UTF8 + LINE, LINE * 2]),
        ((LINE * 3).decode().encode("utf-16"), [(LINE * 3).decode().encode("utf-16")]),
    ],
    ids=["empty", "long line", "no last newline", "only a long line", "byte order mark", "UTF-16"],
)
def test_a_part_has_whole_lines(two_lines_per_part, text: bytes, parts: list[bytes]) -> None:
    assert list(transfers.parts_of(text)) == parts


def test_the_result_covers_all_parts(network: Network, cluster, two_lines_per_part) -> None:
    done = network.result(network.client(NODE).import_detailed(lines(5)))
    assert (done.written, len(done.revisions), done.revisions[-1]) == (5, 3, done.revision)
    assert len(cluster.records) == 5


def test_an_error_counts_the_lines_of_all_parts(network: Network, cluster, two_lines_per_part) -> None:
    with pytest.raises(ErrorResponse) as caught:
        network.result(network.client(NODE).import_lines(lines(5) + b"nonsense\n"))
    found = caught.value.problem.document
    assert (found["line"], found["written"], len(found["revisions"])) == (6, 4, 2)


def test_an_import_that_stops_midway_does_not_claim_that_nothing_was_changed(network, two_lines_per_part) -> None:
    network.serve(A, document({"written": 2, "revision": 5, "revisions": [5]}), always=NO_LEADER)
    with pytest.raises(OutcomeUnknown, match="stopped after 2 keys") as caught:
        network.result(network.client(A, timeout_s=1).import_lines(lines(3)))
    assert caught.value.problem.document == {"written": 2, "revisions": [5]}


async def exported(client, **options) -> bytes:
    return b"".join([piece async for piece in client.export(**options)])


def marked_export(network: Network, *pieces: bytes):
    """Promise the last line, send the pieces one by one, and end the response properly."""

    def respond(request):
        raw(200, content_type="application/x-ndjson", minicloud_export_end="line")(request)
        for number, piece in enumerate(pieces):
            network.clock.callLater(0.1 * number, request.write, piece)
        network.clock.callLater(0.1 * len(pieces), request.finish)
        return silence(request)

    return respond


@pytest.mark.parametrize("body", [b"", LINE, LINE + EXPORT_END_LINE[:-1], EXPORT_END_LINE + LINE])
def test_an_export_without_its_promised_end_is_an_error(network: Network, body: bytes) -> None:
    network.serve(A, marked_export(network, body))
    with pytest.raises(Unavailable, match="before the last key"):
        network.result(exported(network.client(A)))


@pytest.mark.parametrize("cut", [1, len(LINE), len(LINE) + 2, 2 * len(LINE), 2 * len(LINE) + 5, -1])
def test_the_end_is_removed_wherever_the_pieces_end(network: Network, cut: int) -> None:
    body = LINE * 2 + EXPORT_END_LINE
    network.serve(A, marked_export(network, body[:cut], body[cut:]))
    assert network.result(exported(network.client(A))) == LINE * 2


def test_a_node_marks_the_end_only_if_it_is_asked(network: Network, cluster) -> None:
    client = network.client(NODE)
    network.result(client.put("a", b"1"))
    accept = ("Accept", "application/x-ndjson")
    plain = network.result(exported(client))
    assert json.loads(plain)["key"] == "a"

    async def fetch(*headers):
        stream = await client._send(ClientRequest("GET", "/kv", headers, streams=True))
        body = b""
        while piece := await stream.read():
            body += piece
        return stream.header("Minicloud-Export-End"), body

    assert network.result(fetch(accept)) == ("", plain)
    assert network.result(fetch(accept, ("Minicloud-Export-End", "line"))) == ("line", plain + EXPORT_END_LINE)


def test_a_restore_names_the_revision_that_its_ping_has_seen():
    named = []

    def respond(request):
        if request.url.path == "/raft/ping":
            return httpx.Response(204, headers={"Minicloud-Revision": "17"})
        named.append(request.headers["Minicloud-Sent-After"])
        return httpx.Response(200, json={"restored": 0, "revision": 18})

    with Client("a:9001", transport=httpx.MockTransport(respond)) as kv:
        kv.restore(io.BytesIO(b"{}"))
    assert named == ["17"]
