"""Brings a node into its cluster: finds out which cluster that is, and founds or joins it.

:mod:`minicloud.service.cluster_choice` makes the decisions, and this module carries them out.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.config import Settings
from minicloud.node.node import Node
from minicloud.peer.links import PeerLinks
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.raft.entries import Entry, EntryKind
from minicloud.service.cluster_choice import Action, Decision, MemberReport, OwnState, decide
from minicloud.service.errors import StartError
from minicloud.service.first_content import FIRST_TERM, FirstContent
from minicloud.service.joining import MAX_SETTLING_DELAY_S, Dependencies, Joining
from minicloud.storage.errors import StorageError
from minicloud.storage.identity import is_recovered_from
from minicloud.storage.storage import Storage
from minicloud.wire.handshake import FORMAT

FRESH_S = 0.1
"""Maximum age of the members' responses when we create a cluster. If they are older, we ask again: our process may have been
paused, and another node may have created a cluster in the meantime."""

MAX_OLD_ROUNDS = 3
"""How many times we ask again because of FRESH_S. After that, we assume a slow network or DNS, and create the cluster anyway."""

_log = Logger()


class Participation:
    """Brings a node into its cluster, and keeps it in the right one.

    ``on_failed`` is called with a StartError if the node cannot take part in a cluster, and with a StorageError if the disk fails.
    """

    def __init__(
        self,
        settings: Settings,
        storage: Storage,
        node: Node,
        links: PeerLinks,
        dependencies: Dependencies,
        on_failed: Callable[[Exception], object],
    ) -> None:
        self._settings = settings
        self._storage = storage
        self._node = node
        self._links = links
        self._members, self._reactor = dependencies.members, dependencies.reactor
        self._joining = Joining(settings, storage, node, dependencies, lambda: bool(self._suspension))
        self._pauses, self._new_id = dependencies.pauses, dependencies.new_id
        self._on_failed = on_failed
        self._running: Deferred[None] | None = None
        self._outdated: set[str] = set()
        """Ids of other clusters that wrongly claim this node as a member. Their further claims are ignored."""
        self._suspension = ""
        """Why the node is suspended; empty if it is not."""
        self._first_content: FirstContent | None = None
        """The backup to load if this node founds a cluster; None unless ``bootstrap_from`` is set."""
        self.is_listening = False
        """Whether this node accepts peers."""
        node.on_claimed = self._claimed

    def start(self) -> None:
        """Find out which cluster this node belongs to, and take part in it."""
        self._begin(self._start())

    def stop(self) -> None:
        """Stop asking other members. Stopping twice does nothing."""
        running, self._running = self._running, None
        if running is not None:
            running.cancel()

    def _begin(self, work: Coroutine[Deferred[Any], Any, None]) -> None:
        self.stop()
        running = self._running = Deferred.fromCoroutine(work)
        running.addErrback(self._ended, running)

    def _ended(self, failure: Failure, running: Deferred[None]) -> None:
        if running is not self._running:
            return  # it was stopped
        if isinstance(failure.value, StartError | StorageError):
            self._on_failed(failure.value)
        else:
            _log.failure("stopped trying to join the cluster", failure=failure)

    async def _start(self) -> None:
        status = self._node.status()
        if status.cluster_id:
            if self._settings.bootstrap:
                _log.info("bootstrap is ignored: the data folder already belongs to cluster {id}", id=status.cluster_id)
        elif status.term or status.last_log_index:  # the node crashed while it founded or left a cluster
            self._storage.leave_cluster()
            self._node.load()
        if status.configuration.quorum > 1:
            # Start before we have asked the members which cluster is the right one. That is safe even if ours is the wrong
            # one, because this node cannot acknowledge a write on its own.
            self._take_part()
        elif self._settings.bootstrap_from is not None and self._is_new:
            configuration = founding_configuration(self._settings, self._storage)
            content = FirstContent(self._settings.bootstrap_from, status.cluster_id or self._new_id(), configuration)
            await content.check(self._reactor)
            self._first_content = content
        self._node.is_founding = self._settings.bootstrap and not status.cluster_id
        await self._run(None)

    async def _run(self, claim: MemberReport | None) -> None:
        """Ask the members until it is clear which cluster this node belongs to. Then join it, if this node is not a member yet."""
        pauses = self._pauses(MAX_SETTLING_DELAY_S)
        old_rounds = 0
        while True:
            has_announced, begun_s = self._node.is_founding, self._reactor.seconds()
            reports = await self._members.ask(self._other_members() if claim is not None else ())
            decision = decide(self._own(), reports, has_announced=has_announced, claim=claim)
            is_old = self._reactor.seconds() - begun_s > FRESH_S
            if decision.action is Action.CREATE and is_old and old_rounds < MAX_OLD_ROUNDS:
                old_rounds += 1
                continue
            self._carry_out(decision)
            if decision.action in (Action.CREATE, Action.TAKE_PART) and self._first_content is not None:
                await self._store(self._first_content, reports)
            if decision.action not in (Action.WAIT, Action.YIELD):
                self._take_part()
                if decision.action is not Action.SUSPEND:
                    break
            await next(pauses)
        if claim is not None and decision.action is Action.TAKE_PART:
            self._outdated.add(claim.cluster_id)
        await self._joining.run()

    @property
    def _is_new(self) -> bool:
        """Whether this node is in no cluster, or has founded one but has not become its leader yet.

        Until the founder becomes leader, its log holds only entry 1, the founding configuration. We also check the instance id in that
        entry. A founder that has lost its disk and is rejoining may hold only entry 1, too, but the entry names its old instance id.
        """
        status = self._node.status()
        founder = status.configuration.get(self._settings.node_id)
        has_founded = founder is not None and founder.instance_id == status.instance_id
        return not status.cluster_id or (has_founded and status.last_log_index == 1)

    async def _store(self, content: FirstContent, reports: Sequence[MemberReport]) -> None:
        """Load a backup into the newly founded cluster. After a crash, this is retried at the next start."""
        self._first_content = None
        if self._storage.identity.cluster_id != content.cluster_id or not self._is_new:
            _log.warn("bootstrap_from is ignored: {reason}", reason=_why_not_new(reports))
            return
        self._node.stop()
        await content.write(self._storage, self._reactor)
        self._node.load()
        _log.info("the cluster begins with the {count} keys of the backup", count=len(self._node.store))

    def _take_part(self) -> None:
        if not self.is_listening:
            self.is_listening = True
            self._links.listen(str(self._settings.raft_addr))
        if not self._node.is_running:
            self._node.start(self._links)

    # Which cluster

    def _own(self) -> OwnState:
        settings, status = self._settings, self._node.status()
        return OwnState(
            settings.node_id,
            settings.bootstrap,
            bool(settings.join_url),
            str(settings.data_dir),
            status.cluster_id,
            frozenset(
                member.node_id
                for member in status.configuration.members
                if member.node_id != settings.node_id or member.instance_id in ("", status.instance_id)
            ),
            self._node.has_stored,
        )

    def _other_members(self) -> list[str]:
        """Return the base URLs of the other members in our configuration."""
        scheme = self._settings.http_base.partition("://")[0]
        members = self._node.status().configuration.members
        return [f"{scheme}://{member.http_addr}" for member in members if member.node_id != self._settings.node_id]

    def _carry_out(self, decision: Decision) -> None:
        action = decision.action
        self._node.is_founding = action is Action.WAIT
        if action is Action.REJECT:
            raise StartError(decision.reason)
        if action in (Action.WAIT, Action.YIELD, Action.SUSPEND):
            self._suspend(decision.reason)
            return
        self._suspension = ""
        self._node.resume()
        if action is Action.CREATE:
            cluster_id = self._new_id() if self._first_content is None else self._first_content.cluster_id
            configuration = founding_configuration(self._settings, self._storage)
            first = Entry(FIRST_TERM, 1, kind=EntryKind.CONFIGURATION, configuration=configuration)
            self._storage.create_cluster(first, cluster_id)
            self._node.load()
            _log.info("created cluster {cluster_id} with this node as its only member", cluster_id=cluster_id)
        elif action is Action.LEAVE:
            _log.warn("{reason}", reason=decision.reason)
            self._node.stop()
            self._storage.leave_cluster()
            self._node.load()

    def _suspend(self, problem: str) -> None:
        if self._suspension != problem:
            _log.warn("{problem}", problem=problem)
        self._suspension = problem
        self._node.suspend(problem)

    def _claimed(self, node_id: str, cluster_id: str) -> None:
        """Suspend this node until it is clear whether it belongs to ``cluster_id``."""
        is_given_up = is_recovered_from(self._storage.identity.cluster_id, cluster_id)
        if self._suspension or is_given_up or cluster_id in self._outdated:
            return
        self._suspend(
            f"Node {node_id} of cluster {cluster_id} treats this node as a member. Checking with the other members."
        )
        self._begin(self._run(MemberReport("", node_id=node_id, cluster_id=cluster_id, lists_us=True)))


def _why_not_new(reports: Sequence[MemberReport]) -> str:
    """Return why bootstrap_from is ignored."""
    for each in reports:
        if each.cluster_id:
            return (
                f"node {each.node_id} ({each.server}) is in cluster {each.cluster_id}, which this node joins. To create a new cluster "
                "instead, stop all nodes of the existing one, delete this node's data folder, and start this node again"
            )
    return "the cluster exists already"


def founding_configuration(settings: Settings, storage: Storage) -> Configuration:
    """Return the configuration of a new cluster, with this node as its only voter."""
    founder = Member(
        node_id=settings.node_id,
        raft_addr=str(settings.raft_addr),
        http_addr=str(settings.advertise_addr),
        suffrage=Suffrage.VOTER,
        instance_id=storage.identity.instance_id,
    )
    return Configuration((founder,), FORMAT)
