"""Sends requests under /v1/, and records the responses in a form that two servers can be compared by."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import json
import re
import time
from collections.abc import Iterator
from typing import Any

from attrs import define, field, frozen

from minicloud.common.durations import parse_seconds
from tests.interop.programs import TOKEN

TIMEOUT_S = 60
LONGEST_TEXT = 400
"""Longer texts are recorded by their length and their hash."""

TIME_TO_BLOCK_S = 0.3
"""If a blocking read takes longer to arrive, it finds the change instead of being woken by it, with the same response."""

TRANSPORT_HEADERS = {"date", "content-length", "transfer-encoding", "connection"}

_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_INDEX_IN_QUERY = re.compile(r"(?<=\bcas=)\d+$|(?<=\bindex=)\d+")
UNKNOWN_SESSION = "00000000-1111-2222-3333-444444444444"


@frozen
class Answer:
    """A response with names in place of indexes, session ids and the server's name."""

    status: int
    headers: dict[str, str]
    body: Any
    """A JSON document, or text."""
    waited: bool
    """Whether it took the whole time of ``wait``."""

    def __str__(self) -> str:
        headers = "; ".join(f"{name}: {value}" for name, value in sorted(self.headers.items()))
        waited = " after the whole wait" * self.waited
        return f"{self.status}{waited}  {json.dumps(self.body, ensure_ascii=False)}\n        [{headers}]"


@frozen
class Exchange:
    request: str
    answer: Answer
    difference: str
    """The row of ``DIFFERENCES`` that says why the servers respond differently. Empty if they must not."""


@frozen
class RawResponse:
    """A response as it came, for later requests that build on it."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def index(self) -> int:
        return int(self.headers["x-consul-index"])

    def json(self) -> Any:
        return json.loads(self.body)


def shortened(text: str) -> str:
    if len(text) <= LONGEST_TEXT:
        return text
    return f"{text[:60]}… ({len(text)} characters, {hashlib.sha256(text.encode()).hexdigest()[:8]})"


def read_body(response: http.client.HTTPResponse) -> bytes:
    """Return the body of a response. A body without a stated length ends with its connection, even if that is reset.

    Consul refuses a malformed request line with such a body, and closes at once. If the request's own body has arrived by then and is
    still unread, the system resets the connection instead of closing it.
    """
    if response.length is not None or response.chunked:
        return response.read()
    body = b""
    with contextlib.suppress(ConnectionResetError):
        while piece := response.read1():
            body += piece
    return body


def operation(verb: str, key: str, value: bytes | None = None, **fields: object) -> dict[str, Any]:
    """Return an operation of a transaction."""
    encoded = {} if value is None else {"Value": base64.b64encode(value).decode()}
    return {"KV": {"Verb": verb, "Key": key, **encoded, **fields}}


@define
class Transcript:
    """The requests to one server, and its responses. Paths are relative to /v1/."""

    port: int
    exchanges: list[Exchange] = field(factory=list)
    _indexes: dict[int, str] = field(factory=dict)
    _sessions: dict[str, str] = field(factory=lambda: {UNKNOWN_SESSION: "<unknown session>"})
    _difference: str = ""
    _is_recording: bool = True
    node: str = field(init=False)

    def __attrs_post_init__(self) -> None:
        """Begin without keys and sessions."""
        self.node = "?"
        with self.unrecorded():
            self.node = self.get("agent/self").json()["Config"]["NodeName"]
            for session in self.get("session/list").json():
                self.put(f"session/destroy/{session['ID']}")
            assert self.delete("kv/?recurse").status == 200

    @contextlib.contextmanager
    def differing(self, row: str) -> Iterator[None]:
        """Expect each response in this block to differ, as this row of ``DIFFERENCES`` says."""
        self._difference = row
        yield
        self._difference = ""

    @contextlib.contextmanager
    def unrecorded(self) -> Iterator[None]:
        self._is_recording = False
        yield
        self._is_recording = True

    def get(self, path: str, **headers: str) -> RawResponse:
        return self.ask("GET", path, **headers)

    def put(self, path: str, body: object = b"", **headers: str) -> RawResponse:
        return self.ask("PUT", path, body, **headers)

    def delete(self, path: str, **headers: str) -> RawResponse:
        return self.ask("DELETE", path, **headers)

    def txn(self, *operations: object) -> RawResponse:
        return self.put("txn", operations)

    def session(self, **fields: object) -> str:
        """Create a session, and return its id."""
        return self.put("session/create", fields).json()["ID"]

    def ask(self, method: str, path: str, body: object = b"", **headers: str) -> RawResponse:
        """Send a request with the token. A body that is not bytes is sent as JSON. An empty header is left out."""
        with self._sent(method, path, body, headers) as replies:
            pass
        return replies[0]

    @contextlib.contextmanager
    def blocked(self, path: str) -> Iterator[list[RawResponse]]:
        """Send a blocking read before the block, and receive its response afterwards, into the list."""
        with self._sent("GET", path, b"", {}) as replies:
            time.sleep(TIME_TO_BLOCK_S)
            yield replies

    def note(self, question: str, answer: object) -> None:
        """Record something that no single response shows, such as the order of two indexes."""
        self.exchanges.append(Exchange(question, Answer(0, {}, answer, waited=False), self._difference))

    @contextlib.contextmanager
    def _sent(self, method: str, path: str, body: object, headers: dict[str, str]) -> Iterator[list[RawResponse]]:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        own = {name.replace("_", "-"): value for name, value in headers.items()}
        sent = {name: value for name, value in ({"X-Consul-Token": TOKEN} | own).items() if value}
        replies: list[RawResponse] = []
        began = time.monotonic()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)) as connection:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # A server need not read what it refuses.
                connection.request(method, f"/v1/{path}", data, sent)
            yield replies
            response = connection.getresponse()
            named = {name.lower(): value for name, value in response.getheaders()}
            replies.append(RawResponse(response.status, named, read_body(response)))
        if self._is_recording:
            wait = re.search(r"\bwait=([^&]+)", path)
            waited = time.monotonic() - began >= ((wait and parse_seconds(wait[1])) or TIMEOUT_S)
            target = _INDEX_IN_QUERY.sub(lambda found: self._indexes.get(int(found[0]), found[0]), path)
            request = f"{method} /v1/{shortened(target)} {own or ''} {shortened(data.decode(errors='replace'))}"
            answer = self._answer(path, replies[0], waited)
            self.exchanges.append(Exchange(self._text(" ".join(request.split())), answer, self._difference))

    def _answer(self, path: str, reply: RawResponse, waited: bool) -> Answer:
        headers = {name: value for name, value in reply.headers.items() if name not in TRANSPORT_HEADERS}
        is_json = headers.get("content-type") == "application/json" and reply.body
        body = self._document(reply.json() if is_json else reply.body.decode(errors="backslashreplace"))
        if "x-consul-index" in headers:
            is_one_key = path.startswith("kv/") and reply.status == 200 and not re.search(r"[?&](recurse|keys)", path)
            newest = max(map(int, re.findall(rb'"ModifyIndex": ?(\d+)', reply.body)), default=1)
            is_sound = reply.index >= newest
            headers["x-consul-index"] = self._index(reply.index) if is_one_key else "<index>" if is_sound else "too low"
        if "stale" in path:  # A follower says how long ago it heard from its leader. The real Consul is a leader.
            if headers.get("x-consul-lastcontact", "").isdigit():
                headers["x-consul-lastcontact"] = "<time>"
            if isinstance(body, dict) and isinstance(body.get("LastContact"), int):
                body["LastContact"] = "<time>"
        return Answer(reply.status, headers, body, waited)

    def _document(self, value: Any, name: str = "") -> Any:
        match value:
            case dict():
                return {key: self._document(value[key], key) for key in sorted(value)}
            case [{"ID": _, "CreateIndex": _}, *_]:  # Sessions are sorted by their random ids.
                return [self._document(item) for item in sorted(value, key=lambda session: session["CreateIndex"])]
            case list():
                return [self._document(item) for item in value]
            case int() if value and name in ("CreateIndex", "ModifyIndex"):
                return self._index(value)
            case str():
                return shortened(self._text(value))
        return value

    def _index(self, index: int) -> str:
        return self._name(self._indexes, index, "index")

    def _text(self, text: str) -> str:
        named = _UUID.sub(lambda found: self._name(self._sessions, found[0], "session"), text)
        return named.replace(self.node, "<node>")

    def _name(self, names: dict[Any, str], value: object, kind: str) -> str:
        """Name a value after the exchange that first shows it, so that one difference does not shift all later names."""
        stem = f"<{kind} {len(self.exchanges) + 1}."
        return names.setdefault(value, f"{stem}{sum(name.startswith(stem) for name in names.values()) + 1}>")
