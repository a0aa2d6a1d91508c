"""Brings a node into its cluster: finds out which cluster that is, founds or joins it, and replaces damaged data.

:mod:`minicloud.service.cluster_choice` makes the decisions, and this module carries them out.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator, Sequence
from random import Random
from typing import Any

from attrs import evolve, frozen
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.config import Settings
from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.node.errors import NodeError
from minicloud.node.node import Node
from minicloud.node.status import JoinRequest
from minicloud.peer.links import PeerLinks
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.raft.entries import Entry, EntryKind
from minicloud.service.cluster_choice import Action, Decision, MemberReport, OwnState, decide
from minicloud.service.errors import StartError
from minicloud.service.first_content import FIRST_TERM, FirstContent
from minicloud.service.members import MemberClient
from minicloud.storage.errors import Damaged, StorageError
from minicloud.storage.files import Files
from minicloud.storage.folder import replace_folder
from minicloud.storage.identity import Identity, is_recovered_from, read_identity
from minicloud.storage.storage import Storage
from minicloud.wire.handshake import FORMAT

FIRST_DELAY_S = 0.2
"""First pause before we ask the members again. It is short, so that nodes find each other quickly at startup."""

MAX_DELAY_S = 10.0
"""Longest pause between attempts to join. It is long, so that members do not get needless requests."""

MAX_SETTLING_DELAY_S = 2.0
"""Longest pause while it is unclear which cluster this node belongs to. It is short, because the node may reject requests meanwhile."""

DELAY_FACTOR = 2.0

FRESH_S = 0.1
"""Maximum age of the members' responses when we create a cluster. If they are older, we ask again: our process may have been
paused, and another node may have created a cluster in the meantime."""

MAX_OLD_ROUNDS = 3
"""How many times we ask again because of FRESH_S. After that, we assume a slow network or DNS, and create the cluster anyway."""

JITTER = 0.5
"""Each pause is shortened at random by up to this share, so that nodes that start together do not keep asking at the same time."""

JOINED_CHECK_S = 1.0
"""How long to wait after an accepted join request. If this node is still not a member, it asks again."""

REBUILD_TIMEOUT_S = 15.0
"""How long a node with a damaged data folder tries to join. This leaves the other nodes time to start and elect a leader."""

_log = Logger()


@frozen
class Dependencies:
    """The objects used to find and join a cluster."""

    members: MemberClient
    reactor: IReactorTime
    random: Random
    new_id: Callable[[], str]
    """Makes the id of a cluster or of a data folder."""

    def pauses(self, max_delay_s: float = MAX_DELAY_S) -> Iterator[Deferred[None]]:
        """Yield pauses, each twice as long as the one before, up to ``max_delay_s``."""
        delay_s = FIRST_DELAY_S
        while True:
            yield deferLater(self.reactor, delay_s * (1 - JITTER * self.random.random()))
            delay_s = min(delay_s * DELAY_FACTOR, max_delay_s)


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
        await self._join()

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

    # Joining

    async def _join(self) -> None:
        """Send join requests until this node is a member, listed with its current addresses."""
        if set(self._settings.join_url) <= {self._settings.http_base} and not self._node.status().cluster_id:
            _log.info(
                "waiting for a cluster: {advice}, or run this on a member's machine: cloudctl join {node} {raft} --http-addr {http}",
                advice="add another node to join_url" if self._settings.join_url else "set join_url",
                node=self._settings.node_id,
                raft=str(self._settings.raft_addr),
                http=str(self._settings.advertise_addr),
            )
        pauses, has_asked = self._pauses(), False
        while (self._settings.join_url or self._is_alone) and not self._is_settled(has_asked):
            has_asked = True
            if await self._request_join():
                pauses = self._pauses()
                await deferLater(self._reactor, JOINED_CHECK_S)
            else:
                await next(pauses)

    async def _request_join(self) -> bool:
        """Send a join request with this node's current addresses; return whether it succeeded."""
        request = join_request(self._settings, self._storage.identity)
        if not self._node.status().is_leader:
            return await self._members.request_join(request)
        # We are the leader, so we record our new addresses ourselves. Another member would forward the request to our old address.
        try:
            await self._node.join(request, DEFAULT_TIMEOUT_S)
        except NodeError as error:
            _log.warn("the new addresses of this node are not recorded yet: {error}; trying again", error=error)
            return False
        return True

    @property
    def _is_alone(self) -> bool:
        """Whether this node is the only voter of its cluster."""
        return self._node.status().configuration.voters == (self._settings.node_id,)

    def _is_settled(self, has_asked: bool) -> bool:
        """Return whether this node can stop asking to join.

        A node stops when the configuration lists it with its current addresses. A suspended or removed node also stops. Only an
        operator may add a removed node again.

        After a join request, we check the committed configuration, because an uncommitted one may be lost if the leader fails.
        """
        status = self._node.status()
        if self._suspension or status.state == "Removed":
            return True
        configuration = status.committed_configuration if has_asked else status.configuration
        member = configuration.get(self._settings.node_id)
        if member is None:
            # Do not ask to join if our own removal is in the log but not known to be committed. This happens when a leader
            # removes itself and restarts: it forgets its commit index, so its state is not "Removed".
            return not has_asked and self._node.may_be_member
        addresses = str(self._settings.raft_addr), str(self._settings.advertise_addr)
        return (member.raft_addr, member.http_addr) == addresses


def _why_not_new(reports: Sequence[MemberReport]) -> str:
    """Return why bootstrap_from is ignored."""
    for each in reports:
        if each.cluster_id:
            return (
                f"node {each.node_id} ({each.server}) is in cluster {each.cluster_id}, which this node joins. To create a new cluster "
                "instead, stop all nodes of the existing one, delete this node's data folder, and start this node again"
            )
    return "the cluster exists already"


def join_request(settings: Settings, identity: Identity) -> JoinRequest:
    """Return the join request of a node. ``identity`` describes its data folder."""
    return JoinRequest(
        node_id=settings.node_id,
        raft_addr=str(settings.raft_addr),
        http_addr=str(settings.advertise_addr),
        instance_id=identity.instance_id,
        cluster_id=identity.cluster_id,
    )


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


async def rebuild(settings: Settings, files: Files, damage: Damaged, dependencies: Dependencies) -> None:
    """Replace a damaged data folder with an empty one, after the cluster has added this node as a new instance.

    The damage may have erased this node's last vote, so the node could vote twice in a term. To prevent that, the node joins with
    a new instance id, and the cluster first removes the member with the old id. The damaged data is kept next to the new data.

    Raises ``damage`` if no member adds the node within REBUILD_TIMEOUT_S, and StartError if the members in join_url belong to
    another cluster. In both cases nothing has changed on disk.
    """
    _log.warn("{problem}; this node asks its cluster to rebuild it", problem=damage.problem)
    own = OwnState(settings.node_id, data_dir=str(settings.data_dir), cluster_id=_cluster_of(files))
    identity = Identity(settings.node_id, dependencies.new_id(), cluster_id="")
    pauses = dependencies.pauses(MAX_SETTLING_DELAY_S)
    until_s = dependencies.reactor.seconds() + REBUILD_TIMEOUT_S
    while True:
        # Run one more round after the deadline. Otherwise, an unresponsive member could use up the whole timeout in the first
        # round, and there would be no retry.
        is_last = dependencies.reactor.seconds() >= until_s
        identity = evolve(identity, cluster_id=await _cluster_to_join(own, dependencies.members))
        if identity.cluster_id and await dependencies.members.request_join(join_request(settings, identity)):
            break
        if is_last:
            raise damage
        await next(pauses)
    kept = replace_folder(files, identity)
    _log.warn("the damaged data is in {kept}; delete it when you no longer need it", kept=kept)


async def _cluster_to_join(own: OwnState, members: MemberClient) -> str:
    """Ask the members, and return the id of the cluster to join; empty if there is none. Raises StartError.

    We join only our own cluster, or a cluster recovered from it. If our cluster id is unknown, we join any cluster.
    """
    reports = await members.ask()
    decision = decide(own, reports)
    if decision.action is Action.REJECT:
        raise StartError(decision.reason)
    found = [each.cluster_id for each in reports if each.cluster_id]
    if own.cluster_id:
        found = [each for each in found if each == own.cluster_id or is_recovered_from(each, own.cluster_id)]
    return found[0] if found else ""


def _cluster_of(files: Files) -> str:
    """Return the cluster id of a damaged data folder; empty if it is unreadable."""
    try:
        identity = read_identity(files)
    except (StorageError, OSError):
        return ""
    return "" if identity is None else identity.cluster_id
