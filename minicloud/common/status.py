"""The documents in which a node describes itself and its cluster. The same classes serve for sending and for reading.

A node sends every field. A field has a default if an older version lacks it, so give one to each new field.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

CROWDED_SHARE = 0.8
"""From this share on, a capacity is nearly used up. The alert MinicloudPlacesNearlyTaken uses the same number."""


class PlacesDocument(msgspec.Struct, frozen=True):
    """The capacity for leases, or for the waiters of locks."""

    used: int
    """How many there are."""
    limit: int
    """How many there may be. For leases, no more than fit into the store."""
    owner: str | None = None
    """Who holds the most, if nearly all are in use. Null also for the administrator."""
    owner_used: int | None = None
    """How many ``owner`` holds."""


class RaftStatusDocument(msgspec.Struct, kw_only=True):
    """Body of GET /raft/status."""

    node_id: str
    state: str
    """``Leader``, ``Follower``, ``Candidate``, ``Learner`` or ``Removed``."""
    is_leader: bool
    leader: str | None = None
    """The leader's Raft address."""
    leader_id: str | None
    leader_http: str | None = None
    term: int
    commit_index: int
    applied_index: int
    revision: int = 0
    """The newest revision on this node. It is ahead of ``applied_index`` once another cluster's backup was restored."""
    last_log_index: int
    snapshot_index: int = 0
    last_contact_ms: int | None = None
    """Time since the last contact with a leader, even if no leader is known now."""
    uptime_seconds: float = 0.0
    """Time since this node finished loading its data."""
    version: str = ""
    problem: str | None = None
    """Why this node does not serve as it should, and what the operator can do."""
    memory_bytes: int | None = None
    """Resident memory of the process."""
    data_dir_bytes: int | None = None
    """Size of the files in the data folder."""
    disk_free_bytes: int | None = None
    """Space that this process may still use on the data folder's disk."""
    disk_total_bytes: int | None = None
    """Size of the data folder's disk."""
    certificate_expires_in_seconds: int | None = None
    """Time until the first of this node's certificates expires; negative if it has. Null without
    TLS."""
    certificate_renew_in_seconds: int | None = None
    """Time until the first of them is due for renewal; negative if it is. Null without TLS."""
    certificate_flaws: list[str] = []
    """A sentence for each certificate in use that lacks this node's advertised host, or is not valid yet."""
    refused_files: list[str] = []
    """The settings whose files have changed, but cannot be used. The node keeps what it loaded before."""
    set_aside_folders: list[str] = []
    """The folders in ``data_dir`` into which this node has moved damaged files before it rebuilt itself."""
    store_bytes: int = 0
    """Size of this node's store, including the overhead of each key."""
    max_store_bytes: int | None = None
    """The limit on ``store_bytes``: the smallest of the voters that this node has heard from; null
    if none reports one."""
    keeps_history: bool | None = None
    """Whether any rule keeps earlier versions of keys. Without one, nothing can be undone."""
    history_bytes: int = 0
    """Size of the history. It does not count as ``store_bytes``."""
    max_history_bytes: int | None = None
    """The limit on ``history_bytes``; null if the cluster has never kept a history."""
    history_cut_seconds_ago: int | None = None
    """Time since the history was cut short for lack of memory or disk space. Null if this node has
    not seen that since it started."""
    memory_limit_bytes: int | None = None
    """How much memory this node may use."""
    places: dict[str, PlacesDocument] = {}
    """For ``leases`` and ``lock_waiters``."""
    cluster_id: str = ""
    other_clusters: dict[str, str] = {}
    """A warning about each other cluster that this node has met and does not give way to, by its id."""
    refused_ids: list[str] = []
    """Ids of running members that another machine has just tried to use: a copy, or a machine that has lost the id."""
    problem_code: str | None = None
    """The kind of ``problem``: ``data_lost``, ``copy``, ``displaced``, ``two_clusters``,
    ``waiting``, ``wrong_token``, ``cannot_join``, ``folder_unreachable``, ``disk_full`` or
    ``leader_unreachable``."""
    failed_links: dict[str, str] = {}
    """The members with which a handshake has just failed, each with the cause, such as ``wrong_secret``."""
    unlinked_ids: list[str] = []
    """The other members with which this node has no link."""
    other_token_ids: list[str] = []
    """The members with which this node has no ``auth_token`` in common."""
    lag_entries: dict[str, int] = {}
    """The log entries that each member has yet to receive, where that is known. Only a leader knows."""


def checked_status(told: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a member's ``GET /raft/status``. Those that its version lacks are None. Raises ValueError."""
    msgspec.convert(told, RaftStatusDocument)
    return {name: told.get(name) for name in RaftStatusDocument.__struct_fields__}


class ClusterStatusDocument(msgspec.Struct):
    """Body of GET /cluster/status."""

    node_id: str
    address: str
    peers: list[str]
    cluster_id: str
    founding: bool = False
    """True while the node looks for an existing cluster, before it creates one."""
    bootstrap_expect: int = 0
    """How many empty nodes this node waits for; 0 if it does not wait for any."""
    members: list[str] = []
    """The ids of all members."""
    has_quorum: bool = False
    has_stored: bool | msgspec.UnsetType = msgspec.UNSET
    """Whether a key may ever have been written."""
    suspended_for: list[str] = []
    """The ids of the clusters that this one gives way to."""


ALWAYS_COMPLETE = (RaftStatusDocument, ClusterStatusDocument)
"""``/openapi.json`` describes what this version sends, so it calls all their fields required."""


class ServerDocument(msgspec.Struct):
    """A member in the configuration."""

    node_id: str
    raft_addr: str
    http_addr: str
    suffrage: str


class MemberDocument(ServerDocument, kw_only=True):
    """A member as a node sees it. Null means unknown."""

    is_leader: bool
    healthy: bool | None
    match_index: int | None
    lag_entries: int | None
    last_contact_ms: int | None


class MembersDocument(msgspec.Struct):
    """Body of GET /cluster/members."""

    members: list[MemberDocument]
    leader: str | None
    failure_tolerance: int | None
    """How many more voters may fail. A follower asks the leader for it. Null if it is unknown."""
