"""Import: ``POST /kv`` with one key per line, in the format of an export.

The lines are written in batches, one log entry per batch. The body is streamed, with backpressure on the client. A follower forwards
each batch separately, so an import survives a change of leader.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import copy
from http import HTTPStatus

import msgspec
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from minicloud.http.messages import Problem, Response, json_response, overloaded
from minicloud.inputs.text import GarbledText, reject_garbled
from minicloud.kv.commands import PutMany, PutManyDone
from minicloud.node.errors import NodeError
from minicloud.web.bodies import require_type
from minicloud.web.keys.export import NDJSON_TYPE
from minicloud.web.keys.lines import BadLine, BodyLines, KeyLines
from minicloud.web.keys.proposing import WriteOptions, begin_write, forwards
from minicloud.web.limits import MAX_IMPORTS
from minicloud.web.problems import rejected, with_progress
from minicloud.web.request import KEYS_TEMPLATE, KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services


class ImportDocument(msgspec.Struct):
    """Body of the response to an import."""

    written: int
    revision: int


class _Import:
    """One import."""

    def __init__(self, site: Services, request: KvRequest) -> None:
        self._site = site
        self._request = request
        self._options: WriteOptions = request.options
        self._key_lines = KeyLines(site.settings.max_value_bytes)
        self._lines = BodyLines(request, self._key_lines.max_line_bytes)
        self._read = 0
        """Number of lines in the batches so far."""
        self._written = 0
        self._revision = 0

    async def run(self) -> Response:
        """Write all lines. Raises Problem with the number of keys written so far."""
        self._site.imports += 1
        try:
            while batch := await self._lines.next_batch():
                response = await self._write(batch)
                if response is not None:
                    return response
        except (Problem, NodeError) as error:
            raise with_progress(error, written=self._written) from None
        finally:
            self._lines.close()
            self._site.imports -= 1
        return json_response(ImportDocument(self._written, self._revision))

    async def _write(self, batch: list[bytes]) -> Response | None:
        """Write a batch. Return a response only if the client must send the import to another node."""
        # If this process was paused, the client may have retried elsewhere. This old batch could then overwrite newer writes.
        self._site.node.check_age(has_begun=True)
        command = PutMany(tuple(self._parse(batch)), self._options.fence)

        def send_to_leader(failure: Failure) -> Response | Deferred[Response] | Failure:
            part = copy(self._request)
            part.add_to_body(b"\n".join(batch))
            # Once keys have been written, always forward: after a redirect, the client would resend the whole import.
            forward = self._written > 0 or forwards(self._site, self._request)
            return self._site.forwarder.try_leader(failure, part, forward, self._options.timeout_s)

        proposed = self._site.node.propose(command, self._options.timeout_s)
        outcome = await proposed.addCallbacks(lambda outcome: outcome, send_to_leader)
        if isinstance(outcome, Response):
            return self._leaders_response(len(batch), outcome)
        if not isinstance(outcome, PutManyDone):
            raise rejected(outcome)
        self._site.operations.puts += outcome.written
        self._count(len(batch), outcome.written, outcome.revision)
        return None

    def _count(self, lines: int, written: int, revision: int) -> None:
        self._read += lines
        self._written += written
        self._revision = revision
        self._request.progress = {"written": self._written}

    def _parse(self, batch: list[bytes]) -> Iterator[tuple[str, bytes, int]]:
        for number, text in enumerate(batch, start=self._read + 1):
            if not text.strip():
                continue
            try:
                if self._lines.recoder.is_reencoded:
                    reject_garbled(text)
                yield self._key_lines.parse(text)
            except (BadLine, GarbledText) as error:
                raise Problem(400, "bad_line", "Bad line", str(error), extra={"line": number}) from None

    def _leaders_response(self, lines: int, response: Response) -> Response | None:
        """Return ``response`` if it is a redirect. Otherwise, count the keys that the leader wrote. Raises Problem."""
        if response.status == HTTPStatus.TEMPORARY_REDIRECT:
            return response
        document = msgspec.json.decode(response.body)
        if response.status == HTTPStatus.OK:
            self._count(lines, document["written"], document["revision"])
            return None
        self._written += document.pop("written", 0)
        if "line" in document:
            document["line"] += self._read
        code, title, detail, retryable = (document.pop(name) for name in ("code", "title", "detail", "retryable"))
        raise Problem(response.status, code, title, detail, retryable, response.header_lines, document)


def _begin(site: Services, request: KvRequest) -> Response | None:
    require_type(request, NDJSON_TYPE.decode("ascii"))
    # If this process was just paused, the request may be old and could overwrite newer writes.
    site.node.check_age()
    # Setting on_body makes the server stream the body. BodyLines replaces this placeholder before the first piece arrives.
    request.on_body = request.add_to_body
    response = begin_write(site, request)
    if response is None and site.imports >= MAX_IMPORTS:
        raise overloaded(f"{MAX_IMPORTS} imports are in progress on this node; try again, or ask another node.")
    return response


@route(
    "POST",
    KEYS_TEMPLATE,
    Access.WRITER,
    options=WriteOptions,
    body=NDJSON_TYPE,
    returns=ImportDocument,
    otherwise=("400 bad_line", "415 unsupported_media_type", "507 store_full"),
    begin=_begin,
)
def import_keys(site: Services, request: KvRequest) -> Deferred[Response]:
    """Write the keys in the body."""
    return Deferred.fromCoroutine(_Import(site, request).run())
