"""Brings a node into its cluster: finds out which cluster that is, and founds or joins it.

:mod:`minicloud.identity.cluster_choice` makes the decisions, and this module carries them out.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from attrs import define
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.config import Settings
from minicloud.errors import StartError
from minicloud.identity.cluster_choice import (
    Action,
    Decision,
    MemberReport,
    OwnState,
    decide,
    decide_member,
    is_search_over,
    rivals_in,
    suspension,
    warning,
)
from minicloud.identity.first_content import FIRST_TERM, FirstContent
from minicloud.identity.joining import (
    MAX_SETTLING_DELAY_S,
    IdInUse,
    JoinContext,
    Joining,
    ask_to_replace,
    join_request,
)
from minicloud.identity.presence import NodePresence
from minicloud.identity.rivals import Rivals
from minicloud.node.conditions import NodeCondition
from minicloud.node.errors import NodeStopping
from minicloud.node.node import Node
from minicloud.node.status import NodeStatus
from minicloud.peer.dialling import RETRY_MAX_S
from minicloud.peer.identity import LocalPeer
from minicloud.peer.links import PeerLinks
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.raft.entries import Entry, EntryKind
from minicloud.storage.errors import DiskFull, StorageError
from minicloud.storage.identity import Identity, is_recovered_from
from minicloud.storage.storage import Storage
from minicloud.tasks import NamedTasks
from minicloud.wire.handshake import FORMAT, Claim, ClusterDecisions

FRESH_S = 0.1
"""Maximum age of the members' responses when we create a cluster. If they are older, we ask again: our process may have been
paused, and another node may have created a cluster in the meantime."""

MAX_OLD_ROUNDS = 3
"""How many times we ask again because of FRESH_S. After that, we assume a slow network or DNS, and create the cluster anyway."""

MAX_EXPECTING_DELAY_S = 0.25
"""Longest pause with ``bootstrap_expect``. It is short, because each node notices only by asking that the last one has started."""

LISTEN_S = RETRY_MAX_S + 0.5
"""How long a founder without join_url listens before it serves. If it has lost its disk, its old cluster dials it within this time."""

PATIENCE_S = 10.0
"""How long a rival may take to find our cluster and give way. A founder that searches asks at least every three seconds."""

FORGET_S = 10.0
"""How long we warn about a rival after we last met it. A rival that runs dials every two seconds."""

_SUSPENSIONS = (NodeCondition.TWO_CLUSTERS, NodeCondition.WAITING)

_log = Logger()


@define
class _Meeting:
    """Our contact with a rival."""

    report: MemberReport
    first_s: float
    """Since when we have seen it without a suspension."""
    last_s: float


class Participation:
    """Brings a node into its cluster, and keeps it in the right one (implements IdentityEvents and IdentityHooks).

    ``on_failed`` is called with a StartError if the node cannot take part in a cluster, and with a StorageError if the disk fails.
    """

    def __init__(
        self,
        storage: Storage,
        node: Node,
        surroundings: JoinContext,
        on_failed: Callable[[Exception], object],
        process_id: str,
    ) -> None:
        """``process_id`` tells this process from others with the same data folder. Raises StorageError."""
        self._settings, self._surroundings = surroundings.settings, surroundings
        self._storage = storage
        self._node = node
        self._members, self._reactor = surroundings.members, surroundings.reactor
        self.rivals = Rivals(storage, self._rulings_changed)
        self.presence = NodePresence(process_id, node, self.rivals, self._begin_joining)
        self._joining = Joining(storage, node, self.presence, surroundings)
        self._on_failed = on_failed
        self._tasks = NamedTasks(self._work_failed)
        """The work in progress: ``start``, then ``watch``, and ``join``, ``replace`` or ``remind``."""
        self._is_stopped = False
        self._may_found = True
        """False once this node has left its cluster for another one."""
        self._is_loading = False
        """Whether the backup of ``bootstrap_from`` is being written to the data folder."""
        self._meetings: dict[str, _Meeting] = {}
        """The rivals that we have met lately, by their ids."""
        self._warnings: dict[str, str] = {}
        """Those that this cluster does not give way to, each with a message for the operator."""
        self._is_founding, self._bootstrap_expect = False, 0
        """See NodeStatus."""
        self._first_content: FirstContent | None = None
        """The backup to load if this node founds a cluster; None unless ``bootstrap_from`` is set."""
        self._is_listening = False
        """Whether this node accepts peers."""
        node.belonging = self

    def local_peer(self, max_store_bytes: int) -> LocalPeer:
        """Return this node, as it identifies itself in a handshake."""
        node, http_addr = self._node, str(self._settings.advertise_addr)
        return LocalPeer(
            node.node_id,
            lambda: self._storage.identity.instance_id,
            lambda: node.cluster_id,
            lambda: node.driver.raft.log.configuration_index,
            cluster_format=lambda: node.cluster_format,
            max_store_bytes=max_store_bytes,
            presence=self.presence,
            claim=lambda: Claim(http_addr, node.status().has_quorum, node.has_stored),
            rulings=self.rivals.rulings,
        )

    def describe(self, status: NodeStatus) -> None:
        """See IdentityHooks."""
        status.is_founding, status.bootstrap_expect = self._is_founding, self._bootstrap_expect
        status.suspended_for, status.other_clusters = tuple(self.rivals.known.suspended_for), self._warnings

    def start(self, links: PeerLinks) -> None:
        """Find out which cluster this node belongs to, and take part in it over ``links``."""
        self._links = links
        if self.presence.is_twin:
            self._take_part()
            self._begin_joining()
        else:
            self._begin("start", self._start)

    def stop(self) -> None:
        """Stop asking other members. Stopping twice does nothing."""
        self._is_stopped = True
        self._tasks.cancel()
        self._node.lobby.close()

    def _begin(self, name: str, work: Callable[[], Coroutine[Deferred[Any], Any, None]]) -> None:
        """Begin some work, unless it is in progress."""
        if not self._is_stopped:
            self._tasks.begin(name, work)

    def _work_failed(self, failure: Failure) -> None:
        if isinstance(failure.value, IdInUse):
            self.presence.exclude(str(failure.value), is_twin=True)
        elif isinstance(failure.value, StartError | StorageError):
            self._fail(failure.value)
        else:
            _log.failure("stopped trying to join the cluster", failure=failure)

    def _fail(self, error: Exception) -> None:
        self.stop()
        if not (isinstance(error, StorageError) and self._node.driver.check_folder()):
            self._on_failed(error)

    # The start

    async def _start(self) -> None:
        settings, status = self._settings, self._node.status()
        if status.cluster_id:
            if settings.bootstrap and not settings.bootstrap_expect:
                _log.info("bootstrap is ignored: the data folder already belongs to cluster {id}", id=status.cluster_id)
        elif status.term or status.last_log_index:  # the node crashed while it founded or left a cluster
            self._storage.leave_cluster()
            self._reload()
        self._follow_rulings()
        if status.configuration.quorum > 1:
            # Start before we have asked the members which cluster is the right one. That is safe even if ours is the wrong
            # one, because this node cannot acknowledge a write on its own.
            self._take_part()
        elif settings.bootstrap_from is not None and self._is_new:
            configuration = founding_configuration(settings, self._storage)
            content = FirstContent(
                settings.bootstrap_from, status.cluster_id or self._surroundings.new_id(), configuration
            )
            await content.check(self._reactor)
            self._first_content = content
        reports = await self._choose()
        if settings.bootstrap and not (settings.bootstrap_expect or self._has_others) and self._is_new:
            await self._listen_for_old_cluster()
        if self._first_content is not None:
            await self._store(self._first_content, reports)
        self._take_part()
        self._begin("watch", self._watch)
        self._begin_joining()

    async def _choose(self) -> list[MemberReport]:
        """Ask the members until it is clear which cluster this node belongs to. Return their last responses."""
        settings = self._settings
        if not self._storage.identity.cluster_id:
            self._is_founding = settings.bootstrap or settings.bootstrap_expect > 0
            self._bootstrap_expect = settings.bootstrap_expect
        pauses = self._surroundings.pauses(MAX_EXPECTING_DELAY_S if settings.bootstrap_expect else MAX_SETTLING_DELAY_S)
        old_rounds = 0
        while True:
            has_announced, begun_s = self._is_founding, self._reactor.seconds()
            reports = await self._members.ask()
            decision = decide(self._own(), reports, has_announced=has_announced)
            is_old = self._reactor.seconds() - begun_s > FRESH_S
            if decision.action is Action.CREATE and is_old and old_rounds < MAX_OLD_ROUNDS:
                old_rounds += 1
                continue
            self._is_founding = decision.action is Action.WAIT
            if decision.action not in (Action.WAIT, Action.YIELD, Action.EXPECT):
                break
            if self._is_founding and not has_announced:
                continue
            self._suspend(NodeCondition.WAITING, decision.reason)
            if decision.action is Action.EXPECT:
                self._take_part()
            await next(pauses)
        self._bootstrap_expect = 0
        self._follow_rulings()
        self._meet(reports)
        self._carry_out(decision)
        return reports

    @property
    def _has_others(self) -> bool:
        """Whether join_url names another node."""
        return not set(self._settings.join_url) <= {self._settings.http_base}

    async def _listen_for_old_cluster(self) -> None:
        """Wait before the new cluster serves anything. If a member of another cluster dials meanwhile, this node joins that one."""
        _log.info("listening for {seconds} s, in case this node was a member of another cluster", seconds=LISTEN_S)
        self._node.lobby.is_open = not self._suspension
        self._listen()
        await deferLater(self._reactor, LISTEN_S)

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
        self._is_loading = True
        await content.write(self._storage, self._reactor)
        self._is_loading = False
        self._reload()
        _log.info("the cluster begins with the {count} keys of the backup", count=len(self._node.store))

    def _reload(self) -> None:
        self._node.load()
        self.presence.load()
        self._follow_rulings()

    def _listen(self) -> None:
        if not self._is_listening:
            self._is_listening = True
            self._links.listen(str(self._settings.raft_addr))

    def _take_part(self) -> None:
        self._listen()
        if not self._node.is_running:
            self._node.start(self._links)
        self._node.lobby.close()

    # Joining

    def cluster_offered(self, cluster_id: str) -> bool:
        """See IdentityEvents. This node joins the first cluster that dials it."""
        if not self._node.is_running or cluster_id == self.rivals.known.left:
            return False
        try:
            self._storage.set_cluster(cluster_id)
        except DiskFull as error:
            _log.error("this node cannot join a cluster: {error}", error=error)
            return False
        except StorageError as error:
            self._node.driver.failed(error)
            return False
        _log.info("this node has joined cluster {cluster_id}", cluster_id=cluster_id)
        return True

    def removal_claimed(self, node_id: str, configuration_index: int) -> None:
        """See IdentityEvents."""
        driver = self._node.driver
        if driver.is_running and driver.gate.tell(driver.raft.removal_claimed, configuration_index):
            own = driver.raft.log.configuration.get(self._node.node_id)
            _log.warn(
                "node {peer} says that this node was removed from the cluster. To add it again: cloudctl join {node} {address}",
                peer=node_id,
                node=self._node.node_id,
                address="RAFT_ADDR" if own is None else f"{own.raft_addr} --http-addr {own.http_addr}",
            )

    def _begin_joining(self) -> None:
        if not self.presence.is_excluded:
            self._begin("join", self._joining.run)
            return
        self._tasks.cancel("join")
        if self.presence.is_twin:
            self._tasks.cancel("replace")
            self._begin("remind", self._remind)
        elif self._settings.join_url:
            self._begin("replace", self._replace)

    async def _remind(self) -> None:
        """Keep the leader's note about this twin alive, so that an operator finds it."""
        unlisted = Identity(self._settings.node_id, self._surroundings.new_id(), self._node.cluster_id)
        for pause in self._surroundings.pauses():
            await pause
            await self._members.remind(join_request(self._settings, unlisted))

    async def _replace(self) -> None:
        """Like ``joining.rebuild``, but while the node runs, and without a time limit: a majority may be down for long."""
        pauses = self._surroundings.pauses(MAX_SETTLING_DELAY_S)
        await next(pauses)
        identity = await ask_to_replace(self._surroundings, self._node.cluster_id, pauses)
        if identity is None or not self._node.is_running:
            return
        self._node.stop()
        kept = self._storage.start_over(identity)
        self._reload()
        self._node.on_tokens_removed()
        self.rivals.carry_over()
        self._take_part()
        _log.warn("the old copy of the data is in {kept}; delete it when you no longer need it", kept=kept)
        self._joining.start_over()
        self._begin("watch", self._watch)
        self._begin_joining()

    # Rivals

    async def _watch(self) -> None:
        """Ask the members again and again, for as long as there is a rival, or this founder may still find one."""
        rivals, pauses = self.rivals, self._surroundings.pauses(MAX_SETTLING_DELAY_S)
        while self._meetings or rivals.known.is_searching or rivals.known.suspended_for:
            await next(pauses)
            cluster_id = self._storage.identity.cluster_id
            reports = await self._members.ask(self._other_members() if self._suspension else ())
            if cluster_id and cluster_id == self._storage.identity.cluster_id and not self._is_loading:
                rivals.save()
                self._consider(reports)
                if rivals.known.is_searching and is_search_over(self._own(), reports):
                    rivals.end_search()

    def claimed(self, node_id: str, cluster_id: str, claim: Claim = Claim()) -> None:  # noqa: B008
        """React to a node of another cluster that treats this node as a member. It dials again in two seconds."""
        if self._is_loading or self._is_stopped:
            return
        report = MemberReport(
            "" if claim.http_addr is None else self._base(claim.http_addr),
            node_id=node_id,
            cluster_id=cluster_id,
            lists_us=True,
            has_quorum=claim.has_quorum,
            has_stored=claim.has_stored,
            is_in_join_url=False,  # if it is, _watch finds it there
        )
        try:
            self._consider([report])
        except StorageError as error:
            self._fail(error)
        self._begin("watch", self._watch)

    def in_other_cluster(self, node_id: str, cluster_id: str) -> None:
        """See IdentityEvents. If the peer's cluster was recovered from ours (``cloudctl recover``), ours is obsolete."""
        if is_recovered_from(cluster_id, self._node.cluster_id):
            self.claimed(node_id, cluster_id)

    def rulings_told(self, node_id: str, rulings: ClusterDecisions) -> None:
        """See IdentityEvents."""
        try:
            if self._node.is_running:
                self.rivals.hear(node_id, rulings)
        except StorageError as error:
            self._node.driver.failed(error)

    def dismiss(self, cluster_id: str) -> None:
        """See IdentityHooks."""
        try:
            self.rivals.dismiss(cluster_id, self._warnings)
        except StorageError as error:
            self._node.driver.failed(error)
            raise NodeStopping from None

    def _consider(self, reports: Sequence[MemberReport]) -> None:
        """Give way if these reports demand it, and update the warnings."""
        self._meet(reports)
        if self.rivals.known.suspended_for:  # the members respond by HTTP, but the rival may only dial
            reports = [*reports, *(each.report for each in self._meetings.values())]
        self._carry_out(decide_member(self._own(), reports))

    def _meet(self, reports: Sequence[MemberReport]) -> None:
        """Record the rivals in these reports, and forget those that are gone."""
        own, now_s = self._own(), self._reactor.seconds()
        for cluster_id, report in rivals_in(own, reports).items() if own.cluster_id else ():
            meeting = self._meetings.get(cluster_id)
            first_s = now_s if meeting is None or meeting.report.is_suspended else meeting.first_s
            if meeting is None or report.is_in_join_url or not meeting.report.is_in_join_url:  # HTTP tells more
                self._meetings[cluster_id] = _Meeting(report, first_s, now_s)
        self._meetings = {
            cluster_id: meeting
            for cluster_id, meeting in self._meetings.items()
            if now_s - meeting.last_s < FORGET_S and cluster_id not in own.dismissed
        }

    def _warn(self) -> None:
        own = self._own()
        met = {rival: each.report for rival, each in self._meetings.items() if rival not in own.suspended_for}
        before, self._warnings = self._warnings, {rival: warning(own, report) for rival, report in met.items()}
        for rival in sorted(self._warnings.keys() - before.keys()):
            _log.warn("{warning}", warning=self._warnings[rival])

    def _rulings_changed(self) -> None:
        self._meet(())
        self._warn()
        self._follow_rulings()
        self._node.driver.refresh_links()
        self._begin("watch", self._watch)
        if not self._suspension:
            self._begin_joining()

    def _follow_rulings(self) -> None:
        """Suspend or resume the node, as its record of rivals demands."""
        if findings := self.rivals.known.suspended_for:
            self._suspend(NodeCondition.TWO_CLUSTERS, suspension(self._own(), findings))
        elif self._suspension:
            if self.rivals.known.dismissed:
                _log.info("this node serves again: the other cluster was dismissed")
            self._resume()

    # Decisions

    def _own(self) -> OwnState:
        settings, status, known = self._settings, self._node.status(), self.rivals.known
        return OwnState(
            settings.node_id,
            settings.bootstrap and self._may_found,
            bool(settings.join_url),
            str(settings.data_dir),
            status.cluster_id,
            frozenset(
                member.node_id
                for member in status.configuration.members
                if member.node_id != settings.node_id or member.instance_id in ("", status.instance_id)
            ),
            self._node.has_stored,
            settings.bootstrap_expect if self._may_found else 0,
            frozenset(known.suspended_for),
            frozenset(known.dismissed),
            known.is_searching,
            frozenset(rival for rival, each in self._meetings.items() if each.last_s - each.first_s >= PATIENCE_S),
        )

    def _other_members(self) -> list[str]:
        """Return the base URLs of the other members in our configuration."""
        members = self._node.status().configuration.members
        return [self._base(member.http_addr) for member in members if member.node_id != self._settings.node_id]

    def _base(self, http_addr: str) -> str:
        return f"{self._settings.http_base.partition('://')[0]}://{http_addr}"

    def _carry_out(self, decision: Decision) -> None:
        action, rival = decision.action, decision.rival
        if action is Action.REJECT:
            raise StartError(decision.reason)
        if action is Action.CREATE:
            self._create()
        elif action is Action.LEAVE and rival is not None:
            _log.warn("{reason}", reason=decision.reason)
            self._leave(rival)
        elif action is Action.SUSPEND and rival is not None:
            self.rivals.suspend_for(rival.cluster_id, decision.reason)
        self._warn()

    def _create(self) -> None:
        cluster_id = self._surroundings.new_id() if self._first_content is None else self._first_content.cluster_id
        configuration = founding_configuration(self._settings, self._storage)
        first = Entry(FIRST_TERM, 1, kind=EntryKind.CONFIGURATION, configuration=configuration)
        self._node.stop()
        if self._has_others:
            self.rivals.begin_search(cluster_id)
        self._storage.create_cluster(first, cluster_id)
        self._reload()
        _log.info("created cluster {cluster_id} with this node as its only member", cluster_id=cluster_id)

    def _leave(self, rival: MemberReport) -> None:
        has_company = bool(self._other_members())
        if has_company:
            self.rivals.leave()
        self._node.stop()
        if has_company:
            self._links.abort_all()
        self._storage.leave_cluster()
        self._may_found, self._meetings = False, {}
        self._reload()
        if rival.server:
            self._members.prefer(rival.server)
        self._take_part()
        self._tasks.cancel("join")
        self._begin_joining()

    @property
    def _suspension(self) -> str:
        """Why the node is suspended; empty if it is not."""
        return "".join(map(self._node.conditions.problem, _SUSPENSIONS))

    def _suspend(self, condition: NodeCondition, problem: str) -> None:
        if self._suspension != problem:
            _log.warn("{problem}", problem=problem)
        self._resume()
        self._node.driver.suspend(condition, problem)
        self._node.lobby.close()

    def _resume(self) -> None:
        for condition in _SUSPENSIONS:
            self._node.conditions.set(condition, "")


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
