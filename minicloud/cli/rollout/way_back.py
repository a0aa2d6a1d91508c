"""Finds the last good settings of a service that has failed or crashed. No I/O.

Only what an instance has recorded is offered, because a guess can take back good changes. Each
revision is that of a read: after a delete, a record's ``revision`` can still have the key.

``static/services/way-back.js`` follows the same rules.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from minicloud.cli.rollout.overview import RolloutResult, ServiceOverview
from minicloud.client.services.crashes import Crash
from minicloud.client.services.records import InstanceRecord, InstanceState


class LastGood(NamedTuple):
    revision: int
    prefixes: tuple[str, ...]


def lapsed_message(service: ServiceOverview) -> str:
    """Return why an instance refuses a setting that now expires, or "". An undo would skip it."""
    return next((record.reason for record in _running(service) if record.lapsed_keys), "")


def last_good(service: ServiceOverview) -> LastGood | None:
    """Return None if nothing is wrong, if the revision is unknown, or if an undo cannot help."""
    running = _running(service)
    # An instance that is down fails with the earlier settings, too.
    if any(record.lapsed_keys or record.state is InstanceState.DOWN for record in running):
        return None
    crash = service.crash
    # One killed process must not offer last month's password.
    if crash is not None and not crash.is_repeated and any(_has_reached(record, crash) for record in running):
        crash = None
    if crash is not None and crash.good_revision:
        return LastGood(crash.good_revision, crash.prefixes)
    failed = next((each.record for each in service.instances if each.result is RolloutResult.FAILED), None)
    revision = _last_passed(running, failed) if failed else 0
    if failed is None or revision == 0 or (crash is not None and revision >= crash.first_revision):
        return None
    return LastGood(revision, failed.prefixes)


def _running(service: ServiceOverview) -> list[InstanceRecord]:
    return [record for each in service.instances if (record := each.running_record)]


def _has_reached(record: InstanceRecord, crash: Crash) -> bool:
    """Return whether an instance runs the settings of a crash, or later ones.

    If it has started after a delete, it names an earlier revision, and only its check tells.
    """
    has_newest = not (record.has_failed or record.lacks or record.state is InstanceState.WAITING)
    return record.prefixes == crash.prefixes and (
        record.revision >= crash.revision or (has_newest and record.checked_revision >= crash.revision)
    )


def _last_passed(running: Sequence[InstanceRecord], failed: InstanceRecord) -> int:
    """Return the latest read of settings that have passed, and are not those that have failed."""
    revisions = [
        record.passed_read_revision
        for record in running
        if record.prefixes == failed.prefixes
        if record.has_failed or record.lacks or record.checked_revision < failed.newest_revision
        # The newest settings may have passed before the instance started.
        if not record.passed_id or record.passed_id != failed.newest_id
        # A cache file may be from an earlier cluster at the same address.
        if record.passed_read_revision < failed.checked_revision
    ]
    return max(revisions, default=0)
