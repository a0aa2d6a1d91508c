"""Asks the members again and again, until a starting node knows which cluster it belongs to."""

from __future__ import annotations

from collections.abc import Callable

from minicloud.clustering.cluster_choice import Action, Decision, MemberReport, OwnState, decide
from minicloud.clustering.joining import MAX_SETTLING_DELAY_S, JoinContext

# Maximum age of the members' responses when we create a cluster. If they are older, we ask again:
# our process may have been paused, and another node may have created a cluster in the meantime.
FRESH_S = 0.1

# How many times we ask again because of FRESH_S. After that, we assume a slow network or DNS, and
# create the cluster anyway.
MAX_STALE_ROUNDS = 3

# Longest pause between two requests for the members' status, with ``bootstrap_expect``. It is
# short, because asking is the only way for a node to notice that the last expected node has
# started.
MAX_EXPECTING_DELAY_S = 0.25


class ClusterDiscovery:
    """Runs the step ``choose`` of :mod:`minicloud.clustering.lifecycle`.

    The other starting nodes read ``is_founding`` and ``bootstrap_expect`` in this node's status.
    """

    def __init__(
        self, context: JoinContext, own_state: Callable[[], OwnState], on_waiting: Callable[[Decision], None]
    ) -> None:
        """``on_waiting`` is called before each pause, with the decision to wait."""
        self._context = context
        self._own_state = own_state
        self._on_waiting = on_waiting
        self.is_founding = False  # Whether this node announces that it is about to found a cluster. See ``decide``.
        self.bootstrap_expect = 0  # The ``bootstrap_expect`` that this node announces; 0 once it has chosen a cluster.

    async def choose(self, has_cluster: bool) -> tuple[Decision, list[MemberReport]]:
        """Return the first decision that is not to wait, and the responses that led to it."""
        context = self._context
        settings = context.settings
        if not has_cluster:
            self.is_founding = settings.bootstrap or settings.bootstrap_expect > 0
            self.bootstrap_expect = settings.bootstrap_expect
        pauses = context.pauses(MAX_EXPECTING_DELAY_S if settings.bootstrap_expect else MAX_SETTLING_DELAY_S)
        stale_rounds = 0
        while True:
            has_announced = self.is_founding
            begun_s = context.reactor.seconds()
            reports = await context.members.ask()
            decision = decide(self._own_state(), reports, has_announced=has_announced)
            is_stale = context.reactor.seconds() - begun_s > FRESH_S
            if decision.action is Action.CREATE and is_stale and stale_rounds < MAX_STALE_ROUNDS:
                stale_rounds += 1
                continue
            # WAIT means that this node still wants to found a cluster, so it announces that in its
            # status. With YIELD and EXPECT, it withdraws the announcement. Otherwise, the node that
            # should found the cluster would keep waiting for this node.
            self.is_founding = decision.action is Action.WAIT
            if decision.action not in (Action.WAIT, Action.YIELD, Action.EXPECT):
                self.bootstrap_expect = 0
                return decision, reports
            if self.is_founding and not has_announced:
                continue  # Only responses from after the announcement count, so ask again at once.
            self._on_waiting(decision)
            await next(pauses)
