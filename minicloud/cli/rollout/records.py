"""The record that each instance publishes about itself. No I/O.

A record is an expiring JSON key. It has no value of a setting, and no hash of one::

    rollout/shop/lock/instances/web1-5f3a9c =
        {"state": "failed", "prefixes": ["shop/"], "revision": 12, "newest_revision": 14,
         "checked_revision": 57, "lacks": ["POOL"], "has_failed": true, "reason": "…", …}

Instances of later releases read these records, and so does ``static/services/``. So a field may be
added, but never renamed or removed.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import msgspec

if TYPE_CHECKING:
    from minicloud.client import Item

RECORD_TTL_S = 60.0
"""A record outlasts its process by this time. That is longer than a service manager needs for a
restart, so the other instances see no gap between the old process and the new one."""

RECORD_EVERY_S = 10.0
"""How often an instance writes its record while nothing changes."""

MAX_RECORD_NAMES = 50
"""How many variables a record names. The limit keeps the listing of a large service small."""

MAX_REASON_CHARACTERS = 500
"""A longer reason is cut. The log of the instance has the whole text."""

_Number = Annotated[int, msgspec.Meta(ge=0)]


class InstanceState(StrEnum):
    """What an instance says about itself."""

    STARTING = "starting"
    """No process has served since ``cloudctl`` was started."""
    ON_TRIAL = "on_trial"
    """The instance is restarting, or its new process has not passed yet."""
    CURRENT = "current"
    """The process has passed with the newest settings."""
    WAITING = "waiting"
    """The process serves with earlier settings, and the instance waits for its turn."""
    FAILED = "failed"
    """The newest settings have failed, so the process serves with earlier ones."""
    REFUSED = "refused"
    """The newest settings cannot become variables, so the process serves with earlier ones."""
    UNHEALTHY = "unhealthy"
    """The first process is not healthy. It runs on, because there are no earlier settings."""
    DOWN = "down"
    """No settings work."""
    STOPPED = "stopped"
    """``cloudctl`` has been stopped, or a process has ended after it had passed."""

    @property
    def is_away(self) -> bool:
        """Whether the other instances must assume that this instance does not serve."""
        return self in (InstanceState.STARTING, InstanceState.ON_TRIAL, InstanceState.DOWN, InstanceState.STOPPED)

    @property
    def label(self) -> str:
        """The state in words, such as "on trial"."""
        return self.replace("_", " ")


class InstanceRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The value of the key ``LOCK/instances/NAME``."""

    state: InstanceState
    prefixes: tuple[str, ...]
    revision: _Number
    """The change that led to the settings of the process."""
    newest_revision: _Number
    """The last change that the instance knows."""
    checked_revision: _Number
    """At this revision, the cluster had no newer settings than those that the instance knows."""
    lacks: tuple[str, ...] = ()
    """The first variables in which the newest settings differ from those of the process."""
    lacks_count: _Number = 0
    has_failed: bool = False
    """Whether the instance has failed with the newest settings, refuses them, or runs them
    unhealthy. This is also set while a rollback is still on trial."""
    reason: str = ""
    newest_id: str = ""
    """The ``PrefixState.id`` of the newest settings."""
    passed_id: str = ""
    """The ``PrefixState.id`` of the last settings that are known to have passed, if there are any."""
    passed_read_revision: _Number = 0
    """A revision at which the history has those settings."""


_decode_record = msgspec.json.Decoder(InstanceRecord).decode


def records_prefix(lock_name: str) -> str:
    """Return the prefix of the records. The name of an instance follows it."""
    return f"{lock_name}/instances/"


def record_in(item: Item) -> InstanceRecord | None:
    """Return the record in a key, or None if the key is malformed or never expires."""
    if item.expires_in_s is None:
        return None
    try:
        return _decode_record(item.value or b"")
    except (ValueError, RecursionError):
        return None
