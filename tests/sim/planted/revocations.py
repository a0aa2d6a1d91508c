"""Bugs in the checks that make a revocation final."""

from __future__ import annotations

import functools

from minicloud.node.writes.revocations import Revocations
from minicloud.web.site import Site
from minicloud.web.writing import attributions
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher
from tests.sim.programs.plan import REVOKING

bug = functools.partial(patchers.bug, needs_programs=True, needs_kind=REVOKING)


@bug("The leader checks a token only against its store, although its log may hold the revocation.")
def unapplied_revocations_ignored(patcher: Patcher) -> None:
    patcher.set(Revocations, "is_in_doubt", lambda revocations, token: False)


@bug("The leader does not check a command again after an edit of its token.")
def edit_misses_waiting_commands(patcher: Patcher) -> None:
    patcher.set(attributions, "check_command_rights", lambda store, token, command: None)


@bug("A node does not check a token again when the response is ready.")
def token_checked_only_on_arrival(patcher: Patcher) -> None:
    patcher.set(Site, "late_refusal", lambda site, request: None)


@bug("A revocation ends all waits for locks before the node has delivered their outcomes.")
def granted_lock_is_refused(patcher: Patcher) -> None:
    patcher.set(Site, "_end_lost_access", lambda site: site.server.interrupt_requests(site._revocation_problem))
