"""Valid and invalid requests. Most cases are from the tests of llhttp."""

import pytest

from minicloud.http.limits import MAX_HEAD_BYTES
from minicloud.http.messages import Response

HOST = b"Host: example.com\r\n"
PUT = b"PUT /u HTTP/1.1\r\n" + HOST
CHUNKED = b"Transfer-Encoding: chunked\r\n"
UPGRADE = b"Connection: Upgrade\r\nUpgrade: h2c\r\n"

VALID = {
    "options": (b"OPTIONS /url HTTP/1.1\r\nHeader1: Value1\r\nHeader2:\t Value2\r\n\r\n", b"OPTIONS", b"/url", b""),
    "head": (b"HEAD /url HTTP/1.1\r\n\r\n", b"HEAD", b"/url", b""),
    "no headers": (b"GET /world HTTP/1.1\r\n\r\n", b"GET", b"/world", b""),
    "apache bench": (b"GET /test HTTP/1.0\r\nUser-Agent: ApacheBench/2.3\r\n\r\n", b"GET", b"/test", b""),
    "a leading empty line": (b"\r\nGET /test HTTP/1.1\r\n\r\n", b"GET", b"/test", b""),
    "two leading empty lines": (b"\r\n\r\nGET /test HTTP/1.1\r\n\r\n", b"GET", b"/test", b""),
    "thousands of leading empty lines": (b"\r\n" * 9999 + b"GET /test HTTP/1.1\r\n\r\n", b"GET", b"/test", b""),
    "report": (b"REPORT /test HTTP/1.1\r\n\r\n", b"REPORT", b"/test", b""),
    "m-search": (b"M-SEARCH * HTTP/1.1\r\nHOST: 239.255.255.250:1900\r\n\r\n", b"M-SEARCH", b"*", b""),
    "an unknown method": (b"BREW /tea HTTP/1.1\r\n\r\n", b"BREW", b"/tea", b""),
    "a method in lower case": (b"get / HTTP/1.1\r\n\r\n", b"get", b"/", b""),
    "patch": (b"PATCH /f HTTP/1.1\r\nContent-Length: 10\r\n\r\ncccccccccc", b"PATCH", b"/f", b"c" * 10),
    "quotes in a target": (b'GET /with_"lovely"_quotes?foo="bar" HTTP/1.1\r\n\r\n', b"GET", b'/with_"lovely"_quotes?foo="bar"', b""),
    "two question marks": (b"GET /test.cgi?foo=bar?baz HTTP/1.1\r\n\r\n", b"GET", b"/test.cgi?foo=bar?baz", b""),
    "a vertical bar": (b"GET /test.cgi?query=| HTTP/1.1\r\n\r\n", b"GET", b"/test.cgi?query=|", b""),
    "absolute form": (b"GET http://hypnotoad.org:1234?hail=all HTTP/1.1\r\n\r\n", b"GET", b"http://hypnotoad.org:1234?hail=all", b""),
    "raw UTF-8": ("GET /δt/pope HTTP/1.1\r\n\r\n".encode(), b"GET", b"/%CE%B4t/pope", b""),
    "bytes above ASCII in a value": (b"GET / HTTP/1.1\r\nTest: D\xfcsseldorf\xff\r\n\r\n", b"GET", b"/", b""),
    "chunks with a size in lower case": (PUT + CHUNKED + b"\r\na\r\n0123456789\r\n0\r\n\r\n", b"PUT", b"/u", b"0123456789"),
    "chunks with a size in upper case": (PUT + CHUNKED.title() + b"\r\nA\r\n0123456789\r\n0\r\n\r\n", b"PUT", b"/u", b"0123456789"),
    "a last chunk of three zeros": (PUT + CHUNKED + b"\r\n5\r\nhello\r\n6\r\n world\r\n000\r\n\r\n", b"PUT", b"/u", b"hello world"),
    "trailers": (PUT + CHUNKED + b"\r\n5\r\nhello\r\n0\r\nVary: *\r\nX: y\r\n\r\n", b"PUT", b"/u", b"hello"),
    "chunk extensions": (PUT + CHUNKED + b'\r\n5;a="I \\"love\\"; it";b=c\r\nhello\r\n0;d\r\n\r\n', b"PUT", b"/u", b"hello"),
    "empty lines in a chunk": (PUT + CHUNKED + b"\r\n8\r\n\r\n\r\n\r\n\r\n\r\n0\r\n\r\n", b"PUT", b"/u", b"\r\n\r\n\r\n\r\n"),
    "an upgrade to HTTP/2": (b"GET /u HTTP/1.1\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n\r\n", b"GET", b"/u", b""),
    "an upgrade to HTTP/2 with a body": (PUT + UPGRADE.upper() + b"Content-Length: 3\r\n\r\nabc", b"PUT", b"/u", b"abc"),
    "an upgrade to HTTP/2 with chunks": (PUT + UPGRADE + CHUNKED + b"\r\n3\r\nabc\r\n0\r\n\r\n", b"PUT", b"/u", b"abc"),
}  # fmt: skip


@pytest.mark.parametrize(("data", "method", "target", "body"), VALID.values(), ids=list(VALID))
def test_a_valid_request_may_arrive_at_once_or_byte_by_byte(stage, data, method, target, body):
    stage.exchange(data)
    bytewise = stage.connect()
    for byte in data:
        bytewise.send(bytes([byte]))
    assert stage.echo.served == [(method, target, body)] * 2


INVALID = {
    "ICE": b"GET /music/sweet/music ICE/1.0\r\n" + HOST + b"\r\n",
    "RTSP": b"PUT /music/sweet/music RTSP/1.0\r\n" + HOST + b"\r\n",
    "IHTTP": b"GET /music/sweet/music IHTTP/1.0\r\n" + HOST + b"\r\n",
    "HTTP/0.9": b"GET /\r\n\r\n",
    "HTTP/0.9 by name": b"GET / HTTP/0.9\r\n\r\n",
    "HTTP/1.2": b"GET / HTTP/1.2\r\n\r\n",
    "HTTP/5.6": b"GET / HTTP/5.6\r\n\r\n",
    "the preface of HTTP/2": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "a response": b"HTTP/1.1 200 OK\r\n\r\n",
    "a tunnel": b"CONNECT home.netscape.com:443 HTTP/1.1\r\n" + HOST + b"\r\n",
    "a space in the target": b"GET /foo bar/ HTTP/1.1\r\n\r\n",
    "two spaces": b"GET  / HTTP/1.1\r\n\r\n",
    "a tab": b"GET /\tHTTP/1.1\r\n\r\n",
    "a space after the version": b"GET / HTTP/1.1 \r\n\r\n",
    "a target without a slash": b"GET a HTTP/1.1\r\n\r\n",
    "a space before a header": b"GET / HTTP/1.1\r\n Host: foo\r\n\r\n",
    "a space before the colon": b"PUT / HTTP/1.1\r\nConnection : upgrade\r\n\r\n",
    "a folded header": b"GET / HTTP/1.1\r\nLine1: abc\r\n\tdef\r\n\r\n",
    "a folded name": b"GET / HTTP/1.1\r\nname\r\n : value\r\n\r\n",
    "no name": b"GET / HTTP/1.1\r\n: Bar\r\n\r\n",
    "no colon": b"GET / HTTP/1.1\r\nHost\r\n\r\n",
    "an at sign in a name": b"GET / HTTP/1.1\r\nFo@: Failure\r\n\r\n",
    "a control character in a name": b"GET / HTTP/1.1\r\nFoo\x01est: Bar\r\n\r\n",
    "a NUL in a value": b"GET / HTTP/1.1\r\nX: a\x00b\r\n\r\n",
    "lines that end with LF": b"GET / HTTP/1.1\nHost: a\n\n",
    "one line that ends with LF": b"GET / HTTP/1.1\r\nDummy: x\nContent-Length: 23\r\n\r\n",
    "lines that end with CR": b"GET / HTTP/1.1\r\nFoo: 1\rBar: 2\r\n\r\n",
    "a CR where a hyphen should be": b"PUT /url HTTP/1.1\r\nConnection: keep\ralive\r\n\r\n",
}


@pytest.mark.parametrize("data", INVALID.values(), ids=list(INVALID))
def test_an_invalid_request_is_rejected_and_the_connection_closed(stage, data):
    connection = stage.exchange(data + b"GET /smuggled HTTP/1.1\r\n\r\n")
    (response,) = connection.responses
    assert (response.code, response.problem, response["Connection"]) == (400, "bad_request", "close")
    assert response["Served-By"] == "echo"
    assert connection.closing
    assert stage.echo.served == []


AMBIGUOUS = {
    "both lengths": PUT + b"Content-Length: 5\r\n" + CHUNKED + b"\r\n0\r\n\r\n",
    "both lengths in the other order": PUT + CHUNKED + b"Content-Length: 5\r\n\r\n0\r\n\r\n",
    "two lengths": PUT + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nxx",
    "the same length twice": PUT + b"Content-Length: 1\r\nContent-Length: 1\r\n\r\nx",
    "a list of lengths": PUT + b"Content-Length: 1, 1\r\n\r\nx",
    "a length with a sign": PUT + b"Content-Length: +1\r\n\r\nx",
    "a negative length": PUT + b"Content-Length: -1\r\n\r\nx",
    "a hexadecimal length": PUT + b"Content-Length: 0x1\r\n\r\nx",
    "an octal length": PUT + b"Content-Length: 010\r\n\r\n01234567",
    "a length of two zeros": PUT + b"Content-Length: 00\r\n\r\n",
    "an empty length": PUT + b"Content-Length:\r\n\r\nx",
    "a length beyond 64 bits": PUT + b"Content-Length: 99999999999999999999\r\n\r\nx",
    "identity": PUT + b"Transfer-Encoding: identity\r\n\r\nGET / HTTP/1.1\r\n\r\n",
    "identity and a length": PUT + b"Transfer-Encoding: identity\r\nContent-Length: 5\r\n\r\nWorld",
    "pigeons": PUT + b"Transfer-Encoding: pigeons\r\n\r\n",
    "almost chunked": PUT + b"Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
    "twice chunked": PUT + CHUNKED + CHUNKED + b"\r\n0\r\n\r\n",
    "chunked in one word": PUT + b"Transfer-Encoding: chunkedchunked\r\n\r\n0\r\n\r\n",
    "chunked, then another coding": PUT + b"Transfer-Encoding: chunked, deflate\r\n\r\n0\r\n\r\n",
    "another coding, then chunked": PUT + b"Transfer-Encoding: deflate, chunked\r\n\r\n0\r\n\r\n",
    "another coding in a line of its own": PUT + b"Transfer-Encoding: deflate\r\n" + CHUNKED + b"\r\n0\r\n\r\n",
    "an empty coding": PUT + b"Transfer-Encoding:\r\n\r\n0\r\n\r\n",
    "a coding after a vertical tab": PUT + b"Transfer-Encoding: \x0bchunked\r\n\r\n0\r\n\r\n",
    "a folded coding": PUT + b"Transfer-Encoding:\r\n chunked\r\n\r\n0\r\n\r\n",
    "a coding after a bare LF": PUT + b"x:x\nTransfer-Encoding: chunked\r\n\r\n1\r\nA\r\n0\r\n\r\n",
    "a coding after a bare CR": PUT + b"x:\rTransfer-Encoding: chunked\r\n\r\n1\r\nA\r\n0\r\n\r\n",
    "chunks in HTTP/1.0": b"PUT /u HTTP/1.0\r\n" + CHUNKED + b"\r\n0\r\n\r\n",
    "a chunk longer than its size": PUT + CHUNKED + b"\r\n1\r\nxx\r\n0\r\n\r\n",
    "a chunk without its end": PUT + CHUNKED + b"\r\n5\r\nABCDE0\r\n\r\n",
    "a size that ends with LF": PUT + CHUNKED + b"\r\n1\nx\r\n0\r\n\r\n",
    "a size that ends with two CR": PUT + CHUNKED + b"\r\n5\r\r;ABCD\r\n34\r\nE\r\n0\r\n\r\n",
    "a size with a space": PUT + CHUNKED + b"\r\n1 \r\nx\r\n0\r\n\r\n",
    "a size with a prefix": PUT + CHUNKED + b"\r\n0x1\r\nx\r\n0\r\n\r\n",
    "a size beyond 64 bits": PUT + CHUNKED + b"\r\nfffffffffffffffff\r\nx\r\n0\r\n\r\n",
    "an extension with a bare LF": PUT + CHUNKED + b"\r\n1;a\nb=c\r\nx\r\n0\r\n\r\n",
    "an extension that does not end": PUT + CHUNKED + b'\r\n5;a="abc";b="def; ghi\r\nhello\r\n0\r\n\r\n',
    "a trailer with a bare LF": PUT + CHUNKED + b"\r\n1\r\nx\r\n0\r\nA: b\nC: d\r\n\r\n",
}


@pytest.mark.parametrize("data", AMBIGUOUS.values(), ids=list(AMBIGUOUS))
def test_a_body_with_an_ambiguous_length_is_rejected(stage, data):
    connection = stage.exchange(data + b"GET /smuggled HTTP/1.1\r\n\r\n")
    (response,) = connection.responses
    assert (response.code, response["Connection"]) == (400, "close")
    assert connection.closing
    assert stage.echo.served == []


@pytest.fixture
def received_headers(stage):
    """Return the headers of each request as the application receives them."""
    received = []
    stage.echo.routes[b"/u"] = lambda request: received.append(request.headers) or Response(204)
    return received


def test_a_trailer_does_not_change_the_headers(stage, received_headers):
    stage.exchange(PUT + CHUNKED + b"\r\n0\r\nHost: evil.example\r\nAuthorization: Bearer x\r\n\r\n")
    assert received_headers == [{b"host": b"example.com", b"transfer-encoding": b"chunked"}]


@pytest.mark.parametrize("line", [b"0\r\nX: ", b"5;x="], ids=["trailer", "chunk extension"])
def test_an_endless_line_in_a_chunked_body_is_rejected(stage, line):
    connection = stage.exchange(PUT + CHUNKED + b"\r\n" + line)
    for _ in range(3):
        connection.send(b"x" * MAX_HEAD_BYTES)
    (response,) = connection.responses
    assert (response.code, response.problem) == (431, "header_too_large")
    assert connection.closing


def test_repeated_headers_are_joined_to_a_list(stage, received_headers):
    stage.exchange(b'GET /u HTTP/1.1\r\nIf-Match: "1" \r\nIF-MATCH:\t"2"\r\n\r\n')
    assert received_headers == [{b"if-match": b'"1", "2"'}]


@pytest.mark.parametrize(
    ("more", "joined"), [(b"", b""), (b"Idempotency-Key: a\r\n", b", a")], ids=["one line", "two lines"]
)
def test_requests_that_differ_only_in_their_idempotency_key_each_keep_their_own(stage, received_headers, more, joined):
    keys = [b"a", b"b", b"c d", b"a"]
    for key in keys:
        stage.exchange(PUT + b"Idempotency-Key: " + key + b"\r\n" + more + b"\r\n")
    assert received_headers == [{b"host": b"example.com", b"idempotency-key": key + joined} for key in keys]
