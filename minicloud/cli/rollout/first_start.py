"""Chooses the settings of an instance's first process. No I/O.

The first row that fits applies. "The history" stands for the latest other settings that another
instance has passed with.

==============================  ===============  ==============================
the newest settings             it starts with   it can roll back to
==============================  ===============  ==============================
have passed, here or elsewhere  the newest       the cache, or else the history
were interrupted three times    the earlier      the history, or else the cache
have failed elsewhere           the history      the same
any other                       the newest       the history, or else the cache
==============================  ===============  ==============================

If the settings in the middle column do not exist, the instance starts with the newest. It does not
prefer proven settings in general: those may crash after they have passed, and the change that fixes
them would then never get its turn.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from minicloud.cli.rollout.view import Others
from minicloud.cli.settings.versions import SettingsVersion


@frozen(kw_only=True)
class FirstStart:
    """What an instance knows before its first process."""

    newest: SettingsVersion
    has_newest_passed: bool
    earlier: SettingsVersion | None
    """Other settings that have passed."""
    starts_with_earlier: bool
    reason_to_give_up: str
    """Set if the newest settings have failed because too many of their trials were interrupted."""


def plan_first_start(
    newest: SettingsVersion,
    *,
    cached: SettingsVersion | None,
    passed_elsewhere: Sequence[SettingsVersion],
    others: Others,
) -> FirstStart:
    """Apply the table. ``passed_elsewhere``: from the history, the latest first."""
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
