"""Adds up what the steps of a rewrite have done, across all its attempts.

Most rewrites have only a final step. For a longer example, take an undo of 6,000 large values whose
leader fails after the first step. The store remembers these steps::

    step    edits   memo                    proposed by
    1       2,500   at 41, 0 written        the first attempt
    2       2,500   at 41, 2,500 written    the retry, which has found step 1 and planned the rest
    3       1,000   at 41, 5,000 written    the retry
    final   none    at 41, 6,000 written    the retry

The field ``memo`` of a step is the progress before that step. The store copies it into the step's
outcome, where a retry finds it. An apply has no memo.
"""

from __future__ import annotations

from attrs import define, field

from minicloud.http.problems import Problem
from minicloud.kv.outcomes import Outcome, RewriteDone


@define
class RewriteProgress:
    """What all attempts of a request have done so far."""

    at: int | None = None
    """The revision to which an undo goes back. It is None until the first step has been written."""
    written: int = 0
    deleted: int = 0
    revisions: list[int] = field(factory=list)
    """The revisions of the steps that have changed keys."""
    next_number: int = 1
    """The number that the next step will get, unless it is the final step."""

    def count(self, done: RewriteDone) -> None:
        """Add the results of one step to the totals."""
        self.written += done.added + done.changed
        self.deleted += done.deleted
        if done.added or done.changed or done.deleted:
            self.revisions.append(done.revision)

    def count_remembered(self, outcome: Outcome) -> None:
        """Add a step that another attempt has proposed."""
        self.next_number += 1
        if isinstance(outcome, RewriteDone) and outcome.memo is not None:
            self.at = outcome.memo.at
            self.count(outcome)

    def count_final(self, final: RewriteDone) -> None:
        """Add the final step.

        The store may have forgotten the outcomes of the earlier steps, so the counts are also read
        from the memo of the final step. The memo in turn misses any step that had been proposed but
        not yet applied when the memo was made. So the higher of the two counts is used.
        """
        if final.memo is not None:
            self.at = final.memo.at
            self.written = max(self.written, final.memo.written)
            self.deleted = max(self.deleted, final.memo.deleted)
        self.count(final)

    def added_to(self, problem: Problem) -> Problem:
        """Return the problem with the undo's progress added, if the undo has changed any key."""
        if not self.revisions:
            return problem
        detail = (
            f"The undo stopped after {self.written + self.deleted} keys, on its way to revision {self.at}. "
            f"Repeat it to go on. In its last step: {problem.detail}"
        )
        return problem.amended(detail, at=self.at, written=self.written, deleted=self.deleted, revisions=self.revisions)
