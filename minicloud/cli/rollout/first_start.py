"""Chooses the settings of an instance's first process. No I/O.

A new instance normally starts with the newest settings. It starts with earlier settings instead if
the newest have passed nowhere, and one of these is true:

- Three trials of the newest settings were interrupted.
- The newest settings have failed on another instance. This rule applies only if the earlier
  settings come from the history.

The earlier settings are also what the instance rolls back to. They have two possible sources: the
instance's own cache file, and the cluster's history, from which we read settings that have passed
on another instance. We prefer the history, because the cache may be old. But if the newest settings
have passed somewhere, only this machine can be the problem, so we prefer its own cache.

It might seem safer to always start with settings that have passed. But the program may crash with
those settings some time after its trial. All instances would then keep restarting with them, and a
change that fixes the crash would never be tried.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from minicloud.cli.rollout.view import Others
from minicloud.cli.settings.versions import SettingsVersion


@frozen(kw_only=True)
class FirstStart:
    newest: SettingsVersion
    has_newest_passed: bool
    # Settings that have passed and differ from the newest. The instance can roll back to them.
    earlier: SettingsVersion | None
    starts_with_earlier: bool
    reason_to_give_up: str  # Set if the newest settings have failed because too many of their trials were interrupted.


def plan_first_start(
    newest: SettingsVersion,
    *,
    cached: SettingsVersion | None,
    passed_elsewhere: Sequence[SettingsVersion],
    others: Others,
) -> FirstStart:
    """``passed_elsewhere`` are the settings from the history, the latest first."""
    has_passed = others.have_passed or newest == cached or newest in passed_elsewhere
    from_history = next((settings for settings in passed_elsewhere if settings != newest), None)
    from_cache = None if cached == newest else cached
    if has_passed:
        earlier = from_cache or from_history
        starts_with_earlier = False
    elif others.reason_to_give_up:
        earlier = from_history or from_cache
        starts_with_earlier = earlier is not None
    else:
        earlier = from_history or from_cache
        starts_with_earlier = others.have_failed and from_history is not None
    return FirstStart(
        newest=newest,
        has_newest_passed=has_passed,
        earlier=earlier,
        starts_with_earlier=starts_with_earlier,
        reason_to_give_up="" if has_passed else others.reason_to_give_up,
    )
