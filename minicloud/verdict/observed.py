"""What is known about one node. Its status may come from any version, so a field that is missing or has another type is unknown."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Annotated, Any, TypeAlias

import msgspec
from attrs import field, frozen

from minicloud.status import PlacesDocument

Whole: TypeAlias = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
"""A larger number is no real measurement, and may not even fit into a float."""


class ReportedStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of :class:`minicloud.status.RaftStatusDocument` that a verdict needs. The default of each means unknown."""

    node_id: str = ""
    state: str = ""
    version: str = ""
    cluster_id: str | None = None
    """Empty if the node is in no cluster."""
    leader_id: str = ""
    term: Whole = 0
    commit_index: Whole | None = None
    applied_index: Whole | None = None
    lag_entries: dict[str, Whole] = {}
    last_contact_ms: Whole | None = None
    uptime_seconds: float | None = None

    problem: str = ""
    problem_code: str = ""
    other_clusters: dict[str, str] = {}
    refused_ids: list[str] = []
    failed_links: dict[str, str] | None = None
    """None if the node's version is too old to report links, secrets, space and certificates."""
    unlinked_ids: list[str] = []
    other_token_ids: list[str] = []

    store_bytes: Whole | None = None
    max_store_bytes: Whole = 0
    keeps_history: bool | None = None
    history_bytes: Whole | None = None
    max_history_bytes: Whole | None = None
    history_cut_seconds_ago: Whole | None = None
    places: dict[str, PlacesDocument] = {}
    data_dir_bytes: Whole = 0
    disk_free_bytes: Whole | None = None
    disk_total_bytes: Whole | None = None

    certificate_expires_in_seconds: Whole | None = None
    certificate_renew_in_seconds: Whole | None = None
    certificate_flaws: list[str] = []
    refused_files: list[str] = []

    def failed_peers(self, *causes: str) -> list[str]:
        """Return the members with which a handshake has failed for one of these causes."""
        return [peer for peer, cause in (self.failed_links or {}).items() if cause in causes]


NO_STATUS = ReportedStatus()
"""Stands for the status of a node that has sent none."""

_TYPES = {each.name: each.type for each in msgspec.structs.fields(ReportedStatus)}

_WRONG_TYPE = (msgspec.ValidationError, ValueError, OverflowError)


def read_status(document: Mapping[str, Any] | ReportedStatus | None) -> ReportedStatus:
    """Read a body of ``GET /raft/status``. A field of another type is left out, and does not spoil the others."""
    if document is None:
        return NO_STATUS
    if isinstance(document, ReportedStatus):
        return document
    told = {name: value for name, value in document.items() if name in _TYPES and value is not None}
    with suppress(*_WRONG_TYPE):
        return msgspec.convert(told, ReportedStatus)
    known = {}
    for name, value in told.items():
        with suppress(*_WRONG_TYPE):
            known[name] = msgspec.convert(value, _TYPES[name])
    return ReportedStatus(**known)


@frozen
class Observed:
    """What is known about one node. None means unknown."""

    node_id: str
    suffrage: str
    """``Voter`` or ``Learner``; empty if it is not a member."""
    status: ReportedStatus = field(converter=read_status)
    """Its ``/raft/status``. Pass the document, or None if it has sent none."""
    responds: bool | None
    """Whether it responds over HTTP."""
    healthy: bool | None = None
    """As in ``/cluster/members`` of the leader, or else of a follower."""
    lag_entries: int | None = None
    cluster_id: str = ""
    """Its cluster, if that is known from another source than ``status``."""
    certificate_refusal: str = ""
    """Why the observer has refused its certificate for HTTPS, so that it has no status; empty if that has not happened."""

    @property
    def has_status(self) -> bool:
        """Whether it has sent a status."""
        return self.status is not NO_STATUS

    @property
    def is_voter(self) -> bool:
        """Whether it counts towards the quorum."""
        return self.suffrage == "Voter"


def with_problem(nodes: Iterable[Observed], code: str) -> list[Observed]:
    """Return the nodes that report that ``problem_code``."""
    return [node for node in nodes if node.status.problem_code == code]
