"""Sends status and join requests to the members in join_url."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence

import msgspec
from attrs import asdict, evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger

from minicloud.client.exchange import Exchange
from minicloud.client.requests import ClientRequest
from minicloud.client.servers import member_server
from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.http.sending.failures import found_no_server
from minicloud.http.sending.sender import NoResponse, NotSent
from minicloud.node.status import JoinRequest
from minicloud.service.cluster_choice import MemberReport
from minicloud.wire.fields import Id, OptionalId

STATUS_TIMEOUT_S = 1.0
"""Timeout of a request for a member's status. A member responds at once, and a restart must not wait long for members that are
down."""

JOIN_TIMEOUT_S = DEFAULT_TIMEOUT_S + 5.0
"""Timeout of a join request: the leader's timeout for the membership change, plus some time for forwarding the request."""

MAX_DETAIL_CHARACTERS = 300
"""Longest rejection reason that we log."""

_STATUS = ClientRequest("GET", "/cluster/status")

_log = Logger()


class _Status(msgspec.Struct):
    """The body of ``GET /cluster/status``. Older versions lack the fields that have a default."""

    node_id: Id
    cluster_id: OptionalId
    peers: list[str]
    founding: bool = False
    bootstrap_expect: int = 0
    members: tuple[Id, ...] = ()
    has_quorum: bool = False
    has_stored: bool | None = None
    suspended_for: tuple[Id, ...] = ()


class MemberClient:
    """Sends requests to members on behalf of a node.

    ``bases`` are the members' base URLs. ``http_addr`` is this node's advertised address. ``token`` is the cluster's bearer token, or
    empty. Only join requests carry the token, and they go only to ``bases``, to the member given to :meth:`prefer`, and
    to the members that it lists.
    """

    def __init__(self, bases: Sequence[str], http_addr: str, token: str, exchange: Exchange) -> None:
        self._bases = bases
        self._preferred: tuple[str, ...] = ()
        self._http_addr = http_addr
        self._token = token
        self._exchange = exchange
        self._logged: dict[str, str] = {}
        """The last result that was logged for each URL."""

    async def ask(self, others: Iterable[str] = ()) -> list[MemberReport]:
        """Ask all members in join_url which cluster they belong to. ``others`` are further base URLs to ask."""
        bases = dict.fromkeys((*self._bases, *others))
        return list(await gatherResults([Deferred.fromCoroutine(self._ask(base)) for base in bases], True))

    async def _ask(self, base: str) -> MemberReport:
        try:
            response = await self._exchange.send(base, _STATUS, "", STATUS_TIMEOUT_S)
        except (NotSent, NoResponse) as error:
            return MemberReport(base, silence=str(error), is_absent=found_no_server(error))
        if response.status != 200:
            return MemberReport(base, silence=f"status {response.status}{_detail(response.body)}")
        try:
            status = msgspec.json.decode(response.body, type=_Status)
        except (ValueError, RecursionError):
            return MemberReport(base, silence="it does not respond like a minicloud node")
        return MemberReport(
            base,
            node_id=status.node_id,
            cluster_id=status.cluster_id,
            lists_us=self._http_addr in status.peers,
            is_founding=status.founding,
            bootstrap_expect=status.bootstrap_expect,
            first_member=min(status.members, default=status.node_id),
            has_quorum=status.has_quorum,
            has_stored=status.has_stored,
            is_suspended=bool(status.suspended_for),
            is_in_join_url=base in self._bases,
        )

    def prefer(self, base: str) -> None:
        """Send join requests to this member first. It is in join_url, or has proved the cluster secret."""
        self._preferred = (base,)

    @property
    def has_preferred(self) -> bool:
        """Whether :meth:`prefer` has named a member."""
        return bool(self._preferred)

    async def request_join(self, join: JoinRequest, may_drop_limit: bool = False) -> bool:
        """Ask one member after another to add this node to the cluster; return whether one did.

        minicloud 0.2 rejects the field ``only``. With ``may_drop_limit``, such a member is asked again without it.
        """
        for base in dict.fromkeys((*self._preferred, *self._bases)):
            status, rejection = await self._ask_to_join(base, join)
            if status == 400 and join.only and may_drop_limit:
                status, rejection = await self._ask_to_join(base, evolve(join, only=""))
            if 200 <= status < 300:
                self._log_result(base, "has added this node to the cluster")
                return True
            self._log_result(base, f"did not add this node to the cluster: {rejection}; trying again")
        if len(self._preferred) == 1 and self._preferred[0] not in self._bases:
            self._preferred += await self._peers_of(self._preferred[0])
        return False

    async def _peers_of(self, base: str) -> tuple[str, ...]:
        """Return the base URLs of the other members that a node lists. It may itself be unable to add us: it may have been removed."""
        try:
            response = await self._exchange.send(base, _STATUS, "", STATUS_TIMEOUT_S)
            peers = msgspec.json.decode(response.body, type=_Status).peers
        except (NotSent, NoResponse, ValueError, RecursionError):
            return ()
        found = (member_server(peer, base) for peer in peers if peer != self._http_addr)
        return tuple(each for each in found if each is not None and each != base)

    async def _ask_to_join(self, base: str, join: JoinRequest) -> tuple[int, str]:
        """Return the status of the member's response (0 without one), and a description of it."""
        # A leader with version 0.1 rejects the field cluster_id, so a node without a cluster leaves it out.
        fields = asdict(join, filter=lambda _, value: value != "")
        body = json.dumps(fields).encode("ascii")
        request = ClientRequest("POST", "/raft/join", (("Content-Type", "application/json"),), body)
        try:
            response = await self._exchange.send(base, request, self._token, JOIN_TIMEOUT_S)
        except (NotSent, NoResponse) as error:
            return 0, str(error)
        return response.status, f"status {response.status}{_detail(response.body)}"

    def _log_result(self, base: str, result: str) -> None:
        """Log the result of a request, unless it is the same as the last one."""
        if self._logged.get(base) != result:
            self._logged[base] = result
            _log.info("{base} {result}", base=base, result=result)


def _detail(body: bytes) -> str:
    """Return the ``detail`` of a problem document (RFC 9457); empty if the body is something else."""
    try:
        detail = json.loads(body)["detail"]
    except (ValueError, KeyError, TypeError, RecursionError):
        return ""
    return f": {str(detail)[:MAX_DETAIL_CHARACTERS].rstrip('.')}"
