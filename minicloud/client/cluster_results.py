"""The results of the methods for members, their diagnosis, and tokens."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal

from attrs import field, frozen

from minicloud.client.deserializing import JSON_NAME, Sparse
from minicloud.common.tls.refusals import CertificateRefusal


@frozen
class ClusterMember(Sparse):
    """A member as the responding node sees it.

    A field is None if that node does not know its value.
    """

    node_id: str
    raft_addr: str
    http_addr: str
    suffrage: str
    """The member's role: ``Voter``, or ``Learner`` if it receives the log but does not vote."""
    is_leader: bool
    healthy: bool | None
    match_index: int | None
    lag_entries: int | None
    last_contact_ms: int | None
    document: Mapping[str, Any]
    """The JSON object from the response."""


@frozen
class ClusterMembers(Sparse):
    """The members as one node sees them."""

    members: tuple[ClusterMember, ...]
    leader: str
    """Id of the leader; empty if the node knows of no leader."""
    failure_tolerance: int | None
    """How many more voters may fail before the cluster stops; None if unknown."""
    server: str
    """Base URL of the node that responded."""
    document: Mapping[str, Any]
    """The JSON object from the response."""


@frozen
class NodeReport:
    """The status of one member, or the reason why the status could not be fetched."""

    node_id: str
    server: str
    """Base URL to which the request was sent."""
    status: Mapping[str, Any] | None
    """The node's response to ``/raft/status``; None if it did not respond."""
    reason: str
    """Why ``status`` is missing; empty otherwise."""
    member: ClusterMember | None
    """The node's entry in the list of members; None if it is not a member."""
    cluster_id: str = ""
    """The id of the node's cluster. Empty if the node is in no cluster, or if that is unknown."""
    relayed_by: str = ""
    """If the client could not reach the member, the server that fetched ``status`` on its behalf.

    Otherwise, this is empty.
    """
    led_members: tuple[str, ...] = ()
    """This node's members, if it is a leader and another leader lists different members.

    An example is ``("node1", "node2 (learner)")``. In all other cases, this is empty.
    """
    _refusal: CertificateRefusal | None = field(default=None, kw_only=True, eq=False, repr=False)


@frozen
class VerifiedMember:
    """What ``verify`` found on one member."""

    node_id: str
    result: Literal["ok", "differs", "damaged", "unknown"]
    """The result for this member.

    ``differs``: the members have different data, and this one is not part of a majority that
    agrees. ``damaged``: it had a damaged file, which it may have replaced by now.
    """
    detail: str = ""
    """A sentence that lists the damaged files, or says why the result is unknown."""


@frozen
class VerifyResult:
    """The result of ``verify``."""

    has_stored: bool
    """False if the cluster has never stored anything. Then ``members`` is empty."""
    members: tuple[VerifiedMember, ...]
    difference: str = ""
    """If the data differs, a sentence that says which kinds differ, and which members agree."""


@frozen
class TopRow:
    """The requests of one token, node, kind and top-level folder."""

    token: str | None
    """The token's name, ``(admin)`` or ``(invalid)``. None without a token."""
    addresses: tuple[str, ...]
    """At most 100 of the clients' addresses, the most active first."""
    node: str
    request: str
    """Such as ``PUT /kv/carts/…``."""
    forwarded: bool
    """Whether the row shows only the leader's time for forwarded requests.

    The follower that forwarded them counts the requests themselves.
    """
    seconds: float
    """How long the node counted."""
    busy_seconds: float
    """How long the node worked on these requests, excluding consensus and disk time."""
    requests: int
    """How many requests were answered."""
    bytes: int
    """The size of the bodies, in both directions."""
    failed: Mapping[int, int]
    """The number of errors and redirects, by HTTP status."""
    open: int
    """How many requests and streams were in progress at the end."""

    @property
    def busy(self) -> float:
        """The share of the node's time that these requests took, from 0 to 1."""
        return self.busy_seconds / self.seconds


@frozen
class TopResult:
    """The result of ``top``."""

    rows: tuple[TopRow, ...]
    """The rows, with the busiest first."""
    nodes: tuple[str, ...]
    """The ids of the nodes that counted their requests."""
    missing: Mapping[str, str]
    """Maps the id of each other member to the reason why it could not count."""


@frozen
class TokenInfo(Sparse):
    """The token of an application or a person."""

    name: str
    read_only: bool
    prefixes: tuple[str, ...]
    """The prefixes of the keys that the token can access. Empty if it can access all keys."""
    expires_in_s: float | None
    """The maximum number of seconds until the token expires; None if it never expires."""
    secret: str = field(repr=False, metadata={JSON_NAME: "token"})
    """What the application sends as its ``token``. Empty unless it was just created or rotated."""
    document: Mapping[str, Any] = field(repr=False)
    """The JSON object from the response."""
    read_prefixes: tuple[str, ...] = ()
    """Additional prefixes that the token can read, but not write.

    A read-only token lists all its prefixes in ``prefixes`` instead.
    """
    backup: bool = False
    """Whether the token can make a backup that includes the tokens and the history rules."""
    admin: bool = False
    """Whether the token can do everything that ``auth_token`` can."""
    needs_replacing: bool = False
    """Whether ``cloudctl status`` warns about the token's expiry."""
    created: datetime | None = None
    """None for a token from before the cluster was upgraded to 0.21."""
    earlier_secrets_expire_in_s: tuple[float, ...] = ()
    """For each secret from before a rotation, the maximum number of seconds until it expires."""
    last_used: datetime | None = None
    """The last known use. Only ``tokens()`` fills in this field and the next two."""
    known_since: datetime | None = None
    """The time since which all uses are known. If None, ``last_used`` may have missed any use."""
    uncounted: tuple[str, ...] = ()
    """Each reason why ``known_since`` is None, such as a member that is down."""
    issuer: str | None = None
    """The ``iss`` claim of the JWTs that authenticate as this token. None if it has a secret."""
    subject: str | None = None
    """The ``sub`` claim of those JWTs."""
