"""Asks an archive a question, and reads the answer as an auditor would."""

from __future__ import annotations

import json
import re
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from minicloud.audit.reading.answers import Question, answer
from minicloud.audit.reading.archive import Archive
from minicloud.common.timestamps import time_text
from tests.sim.violation import Violation

_WHEN = r"(?:between (?P<since>\S+) and |before |after (?P<after>\S+)|at an unknown time)(?P<until>\S*)\."
_LOST_READS = re.compile(rf"(?P<node>\w+) lacks reads {_WHEN}")
_LOST_CHANGES = re.compile(rf"No node has the changes of the revisions? (?P<first>\d+)(?: to (?P<last>\d+))?, {_WHEN}")
_NO_FILES = re.compile(
    r"There are no files of the member (\w+)\.|.*?(\w+) lacks all reads: .*|.*\W(\w+)\Waccess\S* is damaged: .*"
)


class Loss(NamedTuple):
    """A sentence of ``missing``: about a node's reads, or about the changes of some revisions."""

    sentence: str
    node: str | None = None
    revisions: range = range(0)
    since: str = ""
    until: str = "~"

    def covers(self, time_ms: int) -> bool:
        return self.since <= time_text(time_ms) <= self.until


def _loss(sentence: str) -> Loss:
    if found := _NO_FILES.fullmatch(sentence):
        return Loss(sentence, found[1] or found[2] or found[3])
    if not (found := _LOST_READS.fullmatch(sentence) or _LOST_CHANGES.fullmatch(sentence)):
        return Loss(sentence)
    parts = found.groupdict()
    revisions = range(int(parts["first"]), int(parts["last"] or parts["first"]) + 1) if "first" in parts else range(0)
    return Loss(sentence, parts.get("node"), revisions, parts["since"] or parts["after"] or "", parts["until"] or "~")


class Reply:
    def __init__(self, directory: Path, question: Question) -> None:
        with ExitStack() as cleanup:
            found = answer(Archive([directory]), question, "2100-01-01T00:00:00.000Z", cleanup)
            self.changes = [json.loads(text) for text in found.changes]
            self.reads = {row["by"]: row for row in found.lists["reads"]}
            self.tokens = list(found.lists["tokens"])
        self.notes = found.notes
        self.losses = list(map(_loss, found.missing))

    @property
    def holes(self) -> list[Loss]:
        return [loss for loss in self.losses if loss.revisions]

    def has_note(self, words: str) -> bool:
        return any(words in note for note in self.notes)

    def require(self, holds: object, rule: str, subject: object) -> None:
        if not holds:
            sentences = [loss.sentence for loss in self.losses] + self.notes
            raise Violation(rule, "\n  ".join([f"{subject}. The answer says:", *sentences]))
