"""Splits an import into requests that pass a proxy, and adds up their results."""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Iterator

from attrs import define, evolve, field

from minicloud.client.errors import ClientError, ErrorResponse, LockLost, OutcomeUnknown, ProblemDetails, Unavailable
from minicloud.client.results import ImportResult
from minicloud.inputs.text import encoding_of

MAX_PART_BYTES = 1_000_000
"""Size of one request, unless a single line is longer. By default, nginx refuses more than 1 MiB."""


def parts_of(lines: bytes) -> Iterator[bytes]:
    """Yield at least one part, each of whole lines. Only UTF-8 is split."""
    if not encoding_of(lines).startswith("utf-8"):
        yield lines
        return
    # A byte order mark tells the node to look for garbled text, so each part gets it.
    mark = BOM_UTF8 if lines.startswith(BOM_UTF8) else b""
    start = len(mark)
    while len(lines) - start > MAX_PART_BYTES:
        limit = start + MAX_PART_BYTES
        end = lines.rfind(b"\n", start, limit) + 1 or lines.find(b"\n", limit) + 1
        if end in (0, len(lines)):
            break
        yield mark + lines[start:end]
        start = end
    yield mark + lines[start:]


@define
class ImportProgress:
    """What the parts so far have done."""

    _lines: int = 0
    _written: int = 0
    _revision: int = 0
    _revisions: list[int] = field(factory=list)
    _lacks_revisions: bool = False
    """Whether an older node has written keys without naming the revisions."""

    def add(self, part: bytes, done: ImportResult) -> None:
        """Count a part that was imported."""
        self._lines += len(part.splitlines())
        self._written += done.written
        self._revision = max(self._revision, done.revision)
        self._revisions += done.revisions
        if done.written and not done.revisions:
            self._lacks_revisions = True

    def result(self) -> ImportResult:
        """Return the result of all parts."""
        revisions = () if self._lacks_revisions else tuple(self._revisions)
        return ImportResult(written=self._written, revision=self._revision, revisions=revisions)

    def error_of_whole(self, error: ClientError) -> ClientError:
        """Return the error of a part as that of the whole import."""
        if not self._lines:
            return error
        if isinstance(error, Unavailable) and self._written:  # It would promise that nothing was changed.
            server = error.attempts[0].server if error.attempts else "the cluster"
            error = OutcomeUnknown(server, f"the import has stopped after {self._written} keys: {error}")
        if isinstance(error, ErrorResponse | LockLost | OutcomeUnknown):
            found = error.problem or ProblemDetails(504, "outcome_unknown", "", str(error), retryable=False, leader="")
            error.problem = self._with_earlier_parts(found)
        return error

    def _with_earlier_parts(self, found: ProblemDetails) -> ProblemDetails:
        document = dict(found.document)
        document["written"] = self._written + document.get("written", 0)
        document["revisions"] = [*self._revisions, *document.get("revisions", ())]
        if "line" in document:
            document["line"] += self._lines
        return evolve(found, document=document)
