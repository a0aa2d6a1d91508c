"""Bugs that lose lines of the audit log."""

from __future__ import annotations

from minicloud.audit.changes import ChangeLog
from minicloud.audit.log import AuditLog
from minicloud.audit.rotation import RotatedFile
from tests.sim.planted.patcher import Patcher, bug


@bug("The audit log saves its position, but does not sync its lines.", needs_all_operations=True)
def audit_lines_not_synced(patcher: Patcher) -> None:
    def write(rotated, _size, start, lines):
        file = rotated._files.open_append(rotated.name)
        file.write(start + lines)
        file.close()

    patcher.set(RotatedFile, "_write", write)


@bug("A process's first start does not name the last line of the process before.", needs_all_operations=True)
def start_forgets_the_last_line(patcher: Patcher) -> None:
    patcher.set(RotatedFile, "_find_last_line", lambda rotated: rotated._last)


@bug("A node that has received a snapshot writes no gap.", needs_all_operations=True)
def snapshot_leaves_no_gap(patcher: Patcher) -> None:
    patcher.set(AuditLog, "gap_in_changes", lambda log, first, last: b"")


@bug("A snapshot replaces entries whose lines are not synced yet.", needs_all_operations=True)
def snapshot_outruns_the_audit_log(patcher: Patcher) -> None:
    patcher.set(ChangeLog, "hurry", lambda change_log, index: False)


@bug("A process writes no start before its first access.", needs_all_operations=True)
def start_waits_for_an_access(patcher: Patcher) -> None:
    patcher.set(RotatedFile, "_lacks_start", lambda rotated, origin: False)
