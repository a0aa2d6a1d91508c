"""Compares the answer from an archive with the truth.

Each read and each change must be listed, or lie in a period that is reported as missing. Nothing
may be reported as missing if the files prove that it is there. The only excuses are those under
"What no file can show" in ``docs/audit-reference.md``. The comments in quotes name its rows.
The reads of "The last second" never reach a file, so they are no part of the truth here.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from minicloud.audit.format import checksum
from minicloud.audit.reading.answers import Question
from minicloud.audit.reading.lines import Period
from minicloud.common.timestamps import time_text
from tests.sim.archives.machine import Access, Machine
from tests.sim.archives.reply import Reply
from tests.sim.archives.world import FOLDER, KEY, TOKEN, Change, World


def check_archive(world: World) -> None:
    """Raises Violation."""
    if not any(".jsonl" in name for files in world.archive.values() for name in files):
        return
    with tempfile.TemporaryDirectory() as top:
        for node, files in world.archive.items():
            (Path(top) / node).mkdir()
            for name, content in files.items():
                (Path(top) / node / name).write_bytes(content)
        reply = Reply(Path(top), Question(FOLDER))
        changes = _Changes(world, reply)
        changes.check()
        for machine in world.machines:
            _Reads(world, machine, changes.archived, reply).check()
        _check_one_period(world, Path(top), reply)


def _lines(content: bytes) -> Iterator[tuple[bytes, dict]]:
    for text in content.split(b"\n"):
        try:
            yield text, json.loads(text)
        except ValueError:
            continue


def _lines_of(change: Change) -> set[tuple[int, str, str]]:
    return {(change.revision, time_text(change.clock_ms), name) for name in change.names}


def _identity(line: dict) -> tuple[int, str, str | None]:
    return line["revision"], line["time"], line.get("key") or line.get("member") or line.get("token")


class _Changes:
    def __init__(self, world: World, reply: Reply) -> None:
        self._world = world
        self._reply = reply
        contents = {text for files in world.archive.values() for name, text in files.items() if "changes" in name}
        self._lines = [line for content in contents for _, line in _lines(content)]
        self._found = set(map(_identity, self._lines))
        self.archived = [each for each in world.changes if self._found >= _lines_of(each)]
        self._has_revision_twice = len({each.revision for each in self.archived}) < len(self.archived)

    def check(self) -> None:
        reply, world = self._reply, self._world
        listed = list(map(_identity, reply.changes))
        real = {line for change in world.changes for line in _lines_of(change)}
        reply.require(len(set(listed)) == len(listed) and real >= set(listed), "each change is listed once", listed)
        has_unreadable_file = any(not loss.node and not loss.revisions for loss in reply.losses)
        for change in world.changes:
            if change in self.archived:
                lines = {line for line in _lines_of(change) if line[2].startswith(FOLDER)}
                reply.require(set(listed) >= lines, "an archived change is listed", change)
            elif self._is_shown_to_be_lost(change) and not has_unreadable_file:
                # If only the last lines of a revision are lost, the period that begins with its first lines has them.
                time = time_text(change.clock_ms)
                holes = [hole for hole in reply.holes if change.revision in hole.revisions or hole.since == time]
                reply.require(holes, "a lost change is reported", change)
                if not world.has_wrong_clocks:  # "A wrong clock"
                    reply.require(
                        any(hole.covers(change.real_ms) for hole in holes), "a lost change has its period", change
                    )
        if self._has_revision_twice:
            reply.require(reply.has_note("used twice"), "a restore is noticed", "A revision has two changes")
        if not world.era:
            reply.require(not reply.has_note("used twice"), "no restore is invented", "There was none")
            missing = {revision for hole in reply.holes for revision in hole.revisions}
            proved = missing.intersection(self._proved_revisions())
            reply.require(not proved, "changes that the files have are not missing", proved)
        self._check_token()

    def _is_shown_to_be_lost(self, change: Change) -> bool:
        is_named = any(line["action"] == "start" and line["revision"] == change.revision for line in self._lines)
        if self._found & _lines_of(change) and not is_named:
            return False  # "The end of a revision"
        if self._world.era:  # "A restore of all nodes"
            has_later = any(each.era == change.era and each.revision > change.revision for each in self.archived)
            return change.era == self._world.era and has_later and self._shows_each_restore()
        has_gap = any(line["action"] == "gap" and line["to"] == change.revision for line in self._lines)
        return has_gap or any(line["revision"] > change.revision for line in self._lines)  # "After the last copy"

    def _shows_each_restore(self) -> bool:
        return self._world.era == 1 and self._has_revision_twice and not self._world.has_wrong_clocks

    def _proved_revisions(self) -> Iterator[int]:
        """Yield the revisions between two lines that follow each other in a copy that is still in the archive."""
        for node, files in self._world.copies:
            kept = set(self._world.archive[node].values())
            before: tuple[bytes, dict] | None = None
            for name in sorted(name for name in files if name.startswith("changes")):
                for text, line in _lines(files[name]) if files[name] in kept else ():
                    if line["action"] == "start":
                        before = (text, line) if before and line["previous"] == checksum(before[0]) else None
                        continue
                    if before and line["action"] != "gap":
                        yield from range(before[1]["revision"] + 1, line["revision"])
                    before = text, line

    def _check_token(self) -> None:
        """After a restore, the answer may give a token a longer period than it had."""
        world = self._world
        if self.archived != world.changes or world.has_wrong_clocks or (world.era and not self._shows_each_restore()):
            return
        rows = [row for row in self._reply.tokens if row["token"] == TOKEN]
        for time_ms, existed in world.token_existed.items():
            is_listed = any(row["from"] <= time_text(time_ms) <= (row["to"] or "~") for row in rows)
            is_right = is_listed == existed or (is_listed and world.era)
            self._reply.require(is_right, "a token is listed while it exists", (time_text(time_ms), rows))


class _Reads:
    def __init__(self, world: World, machine: Machine, archived_changes: list[Change], reply: Reply) -> None:
        self._world = world
        self._reply = reply
        self._name = machine.name
        self._accesses = machine.accesses
        self._files = world.archive[machine.name]
        contents = [content for name, content in self._files.items() if name.startswith("access")]
        texts = {text for content in contents for text, _ in _lines(content)}
        self._has_damage = _has_damage_without_a_whole_copy(contents)
        self._archived = [each for each in machine.accesses if each.text in texts]
        self._checksums = {checksum(each.text) for each in self._archived}
        self._gaps = [each for each in self._archived if each.action == "gap"]
        self._ends = [each for each in archived_changes if each.ended_directory and each.names == (machine.name,)]
        self._losses = [loss for loss in reply.losses if loss.node == machine.name]

    def check(self) -> None:
        before, lost = None, []
        for access in [*self._accesses, None]:
            if access is None or access in self._archived:
                self._check_lost(before, lost, access)
                before, lost = access, []
            else:
                lost.append(access)
        for read in _reads_among(self._archived):
            self._reply.require(read.fields["by"] in self._reply.reads, "an archived read is listed", read)
        if self._is_proved_complete():
            self._reply.require(not self._losses, "complete files give no alarm", self._name)
        if self._allows_exact_periods():
            for read in _reads_among(self._archived):
                time = time_text(read.real_ms)
                is_inside = any(
                    loss.since < time < loss.until for loss in self._losses if "lacks reads" in loss.sentence
                )
                self._reply.require(not is_inside, "a missing period has no archived read", read)

    # Lost reads

    def _check_lost(self, before: Access | None, lost: list[Access], after: Access | None) -> None:
        """``before`` and ``after`` are the archived lines around the lost ones, in the real order."""
        is_continued = before and after and after.fields.get("previous") == checksum(before.text)
        for read in _reads_among(lost):
            if not self._world.was_member(self._name, read.real_ms):
                continue  # "After a removal"
            is_damaged = self._has_damage and read.text in self._world.damaged_lines and not is_continued
            if not (is_damaged or self._is_shown_to_be_lost(before, read, after)):
                continue
            subject = f"{self._name} has served {read.fields['by']} at {time_text(read.real_ms)}"
            self._reply.require(self._losses, "a lost read is reported", subject)
            if all(
                each.clock_ms == each.real_ms for each in (before, read, after, *self._ends) if each
            ):  # "A wrong clock"
                is_covered = any(loss.covers(read.real_ms) for loss in self._losses)
                self._reply.require(is_covered, "a lost read has its period", subject)

    def _is_shown_to_be_lost(self, before: Access | None, read: Access, after: Access | None) -> bool:
        has_ended = any(end.ended_directory == read.directory_id and end.real_ms > read.real_ms for end in self._ends)
        previous = after and after.fields.get("previous")
        if read.text is None and self._has_gap_for(read):
            return True
        if has_ended and not any(each.directory_id == read.directory_id for each in self._archived):
            return True
        if (previous and previous not in self._checksums) or (after is None and self._lacks_newest_line()):
            return True
        if before is None or before.action == "stop":
            return False  # "A run without a trace"
        if after is None:
            return has_ended  # "After the last copy"
        if after.clock_ms < before.clock_ms and not has_ended:
            return False  # "A wrong clock"
        return previous != checksum(before.text)  # "A restore to the last copy"

    def _has_gap_for(self, read: Access) -> bool:
        return any(gap.real_ms > read.real_ms and gap.fields["from"] <= time_text(read.clock_ms) for gap in self._gaps)

    def _lacks_newest_line(self) -> bool:
        newest = next((line["checksum"] for _, line in _lines(self._files.get("last-access", b""))), None)
        return bool(newest) and newest not in self._checksums and not self._files.get("access.jsonl")

    # False alarms

    def _is_proved_complete(self) -> bool:
        """Return whether each line was copied, and each directory that has ended was stopped or continued."""
        lines = self._accesses
        if not self._ends:
            lines = [
                each
                for each in lines
                if each in self._archived or each.real_ms < self._world.last_copy_ms.get(self._name, 0)
            ]
        if not lines or lines != self._archived or self._gaps or self._has_damage:
            return False
        if lines[-1].action != "stop" and any(each.ended_directory == lines[-1].directory_id for each in self._ends):
            return False
        breaks = [
            old
            for old, new in pairwise(lines)
            if new.action == "start" and new.fields["previous"] != checksum(old.text)
        ]
        if breaks and any(each.clock_ms != each.real_ms for each in lines):
            return False  # "A wrong clock"
        return all(old.action == "stop" for old in breaks)

    def _allows_exact_periods(self) -> bool:
        """Return whether the files show where each loss begins and ends.

        The lines of a directory that has run after its end look like those of a clock that was ahead.
        """
        has_run_on = any(
            each.directory_id == end.ended_directory and each.real_ms > end.real_ms and each.action != "stop"
            for end in self._ends
            for each in self._archived
        )
        has_unclear_members = self._reply.holes or self._world.era
        return not (has_run_on or has_unclear_members or self._gaps or self._has_damage or self._world.has_wrong_clocks)


def _has_damage_without_a_whole_copy(contents: list[bytes]) -> bool:
    files = [({text for text, _ in _lines(content)}, len(content.splitlines())) for content in contents]
    whole = [texts for texts, count in files if len(texts) == count]
    return any(len(texts) < count and not (texts and any(texts < each for each in whole)) for texts, count in files)


def _reads_among(accesses: list[Access]) -> list[Access]:
    return [each for each in accesses if each.action == "read"]


def _check_one_period(world: World, directory: Path, whole: Reply) -> None:
    """A question about one key and one period must get its part of the whole answer."""
    times = sorted({time_text(each.clock_ms) for machine in world.machines for each in machine.accesses})
    period = Period(times[len(times) // 3], [*times, "~"][len(times) * 2 // 3 + 1])
    reply = Reply(directory, Question(KEY, None, period))

    def is_inside(time: str) -> bool:
        return period.since <= time < period.until

    changes = [line for line in whole.changes if line["key"] == KEY and is_inside(line["time"])]
    reply.require(reply.changes == changes, "a period has its changes", period)
    for by, row in whole.reads.items():
        reply.require(by in reply.reads or not is_inside(row["first"]), "a period has its reads", (period, by))
    for loss in whole.losses:
        if loss.since or loss.until != "~":
            touches = loss.since < period.until and loss.until >= period.since
            reply.require((loss in reply.losses) == touches, "a period has its losses", (period, loss.sentence))
    if not world.era:
        for by, row in reply.reads.items():
            reply.require(row["revision"] == world.seen_revisions.get(by), "a reader has the revision that it saw", row)
