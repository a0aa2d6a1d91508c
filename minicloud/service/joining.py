"""Makes a node a member of its cluster: sends join requests, and replaces damaged data."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

from attrs import evolve, frozen
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from minicloud.config import Settings
from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.node.errors import NodeError
from minicloud.node.node import Node
from minicloud.node.status import JoinRequest
from minicloud.service.cluster_choice import Action, OwnState, decide
from minicloud.service.errors import StartError
from minicloud.service.members import MemberClient
from minicloud.storage.errors import Damaged, StorageError
from minicloud.storage.files import Files
from minicloud.storage.folder import replace_folder
from minicloud.storage.identity import Identity, is_recovered_from, read_identity
from minicloud.storage.storage import Storage

FIRST_DELAY_S = 0.2
"""First pause before we ask the members again. It is short, so that nodes find each other quickly at startup."""

MAX_DELAY_S = 10.0
"""Longest pause between attempts to join. It is long, so that members do not get needless requests."""

MAX_SETTLING_DELAY_S = 2.0
"""Longest pause while it is unclear which cluster this node belongs to. It is short, because the node may reject requests meanwhile."""

DELAY_FACTOR = 2.0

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


class Joining:
    """Asks the cluster to list this node with its current addresses.

    ``is_suspended`` tells whether it is unclear which cluster this node belongs to.
    """

    def __init__(
        self,
        settings: Settings,
        storage: Storage,
        node: Node,
        dependencies: Dependencies,
        is_suspended: Callable[[], bool],
    ) -> None:
        self._settings = settings
        self._storage = storage
        self._node = node
        self._members, self._reactor, self._pauses = dependencies.members, dependencies.reactor, dependencies.pauses
        self._is_suspended = is_suspended

    async def run(self) -> None:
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
        if self._is_suspended() or status.state == "Removed":
            return True
        configuration = status.committed_configuration if has_asked else status.configuration
        member = configuration.get(self._settings.node_id)
        if member is None:
            # Do not ask to join if our own removal is in the log but not known to be committed. This happens when a leader
            # removes itself and restarts: it forgets its commit index, so its state is not "Removed".
            return not has_asked and self._node.may_be_member
        addresses = str(self._settings.raft_addr), str(self._settings.advertise_addr)
        return (member.raft_addr, member.http_addr) == addresses


def join_request(settings: Settings, identity: Identity) -> JoinRequest:
    """Return the join request of a node. ``identity`` describes its data folder."""
    return JoinRequest(
        node_id=settings.node_id,
        raft_addr=str(settings.raft_addr),
        http_addr=str(settings.advertise_addr),
        instance_id=identity.instance_id,
        cluster_id=identity.cluster_id,
    )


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
