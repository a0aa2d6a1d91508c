"""Remembers the outcomes of idempotent requests, so that a retry is not applied again."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Iterator

from attrs import define, field
from msgspec import Struct

from minicloud.kv.commands import OPERATION_OVERHEAD_BYTES
from minicloud.kv.outcomes import GetDone, Outcome, TransactionDone, WriteOutcome

MAX_REMEMBERED_OUTCOMES = 500_000
"""Limit on the remembered outcomes (about 150 MB). At the limit, the leader rejects new keyed requests."""

MAX_REMEMBERED_BYTES = 64 * 1024 * 1024
"""Limit on the remembered transaction results, in bytes. A result may contain large values."""

MAX_FORGOTTEN_OUTCOMES = 10_000
"""Limit on the outcomes that one Expire forgets. Forgetting that many takes a few milliseconds."""


class RememberedOutcome(Struct, frozen=True, gc=False, forbid_unknown_fields=True):
    """The outcome of a keyed request."""

    id: str
    fingerprint: bytes
    revision: int
    """Revision of the request's log entry."""
    outcome: WriteOutcome

    @property
    def result_bytes(self) -> int:
        """Approximate size of the results of a transaction, in bytes; 0 for other requests."""
        return result_bytes_of(self.outcome)


def owner_of(request_id: str) -> str:
    """Return the part of an id that tells one application's from another's; empty for the administrator's. A tab follows it."""
    return request_id[: request_id.find("\t") + 1]


def result_bytes_of(outcome: Outcome) -> int:
    """See ``RememberedOutcome.result_bytes``."""
    if not isinstance(outcome, TransactionDone):
        return 0
    records = [result.record for result in outcome.results if isinstance(result, GetDone)]
    values = [record.value for record in records if record is not None]
    return OPERATION_OVERHEAD_BYTES * len(outcome.results) + sum(map(len, values))


@define(eq=False)
class RememberedOutcomes:
    """The outcomes of the newest keyed requests, in the order of their log entries."""

    result_bytes: int = 0
    """Total size of the remembered transaction results, in bytes."""
    counts: Counter[str] = field(factory=Counter)
    """The number of outcomes for each :func:`owner_of` that has any."""
    _in_order: deque[RememberedOutcome] = field(factory=deque)
    _by_id: dict[str, RememberedOutcome] = field(factory=dict)

    def __len__(self) -> int:
        """Return the number of outcomes."""
        return len(self._in_order)

    def __iter__(self) -> Iterator[RememberedOutcome]:
        """Iterate over the outcomes in order."""
        return iter(self._in_order)

    def get(self, request_id: str) -> RememberedOutcome | None:
        """Return the outcome of the request with that id, or None."""
        return self._by_id.get(request_id)

    @property
    def oldest_revision(self) -> int:
        """Revision of the log entry with the oldest request; 0 if there is none."""
        return self._in_order[0].revision if self._in_order else 0

    @property
    def newest_revision(self) -> int:
        """Revision of the log entry with the newest request; 0 if there is none."""
        return self._in_order[-1].revision if self._in_order else 0

    def add(self, remembered: Iterable[RememberedOutcome]) -> None:
        """Remember more outcomes.

        Raises:
            ValueError: they are not in the order of their log entries, or an id occurs twice.
        """
        for each in remembered:
            if each.revision <= self.newest_revision:
                raise ValueError(
                    f"outcomes are not in order: entry {each.revision} follows entry {self.newest_revision}"
                )
            if each.id in self._by_id:
                raise ValueError(
                    f"entries {self._by_id[each.id].revision} and {each.revision} have the same request id"
                )
            self._in_order.append(each)
            self._by_id[each.id] = each
            self.result_bytes += each.result_bytes
            self.counts[owner_of(each.id)] += 1

    def forget(self, through: int) -> int:
        """Forget the outcomes of entries up to that revision, but at most MAX_FORGOTTEN_OUTCOMES; return how many."""
        forgotten = 0
        while self._in_order and self._in_order[0].revision <= through and forgotten < MAX_FORGOTTEN_OUTCOMES:
            oldest = self._in_order.popleft()
            del self._by_id[oldest.id]
            self.result_bytes -= oldest.result_bytes
            self.counts[owner_of(oldest.id)] -= 1
            forgotten += 1
        self.counts = +self.counts
        return forgotten
