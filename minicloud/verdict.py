"""Judges a cluster by the status documents of its nodes, for ``cloudctl status`` and for the dashboard's banner. Pure functions.

A document may come from any version, so a field that is missing or has another type counts as unknown.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations
from typing import Any, Literal, TypeAlias, get_args

from attrs import evolve, frozen

from minicloud.limits import CERTIFICATE_WARNING_S
from minicloud.text import size

STORE_WARNING_PERCENT = 80
"""From this share of ``max_store_bytes`` on, a store is nearly full. The alert MinicloudStoreNearlyFull uses the same number."""

DISK_WARNING_PERCENT = 10
DISK_ENOUGH_BYTES = 2 * 2**30
"""A disk is nearly full below that share of free space, unless it has room for this much, and for its data folder twice over."""

LAG_WARNING_ENTRIES = 5000
"""A node lags if it is further behind than this. The alert MinicloudReplicaLagging uses the same number."""

ELECTION_MS = 5000
"""How long a node may be without a leader before we stop blaming an election."""

Level: TypeAlias = Literal["bad", "warn", "unknown", "ok"]
"""The worst comes first."""

GUIDES = {
    "no_response": "docs/operations.md#after-a-crash",
    "data_lost": "docs/operations.md#when-a-data-folder-is-deleted",
    "two_clusters": "docs/operations.md#two-clusters",
    "wrong_secret": "docs/operations.md#change-the-token-or-the-secret",
    "wrong_certificate": "docs/security.md#tls",
    "wrong_data_folder": "docs/operations.md#copied-machines",
    "not_a_member": "docs/operations.md#add-a-node",
    "disk_full": "docs/operations.md#when-a-disk-is-full",
    "suspended": "docs/operations.md#troubleshooting",
    "no_cluster": "docs/operations.md#troubleshooting",
    "no_quorum": "docs/operations.md#lose-a-majority",
    "no_leader": "docs/operations.md#try-a-fail-over",
    "at_risk": "docs/operations.md#after-a-crash",
    "degraded": "docs/operations.md#after-a-crash",
    "broken_link": "docs/operations.md#when-a-link-is-broken",
    "other_token": "docs/operations.md#change-the-token-or-the-secret",
    "cannot_forward": "docs/operations.md#troubleshooting",
    "crowded": "docs/operations.md#when-leases-or-waiters-pile-up",
    "store_full": "docs/operations.md#when-the-store-is-full",
    "lagging": "docs/operations.md#when-a-node-lags",
    "refused_file": "docs/security.md#secrets-in-files",
    "certificate_expires": "docs/operations.md#change-the-ca",
    "mixed_versions": "docs/upgrading.md#one-node-at-a-time",
    "unknown": "docs/operations.md#verdicts",
    "healthy": "",
}
"""The codes of all verdicts, each with its section of the guides. Within a level, this is their order: a cause before its effects."""


@frozen
class Observed:
    """What is known about one node. None means unknown."""

    node_id: str
    suffrage: str
    """``Voter`` or ``Learner``; empty if it is not a member."""
    status: Mapping[str, Any] | None
    """Its ``/raft/status``."""
    responds: bool | None
    """Whether it responds over HTTP."""
    healthy: bool | None = None
    """As in ``/cluster/members`` of the leader, or else of a follower."""
    lag_entries: int | None = None
    cluster_id: str = ""

    def text(self, name: str) -> str:
        """Return a text of its status; empty if it is unknown."""
        value = (self.status or {}).get(name)
        return value if isinstance(value, str) else ""

    def number(self, name: str) -> int | None:
        """Return a whole number of its status."""
        return _number((self.status or {}).get(name))

    def entries(self, name: str) -> Mapping[str, object]:
        """Return an object of its status; empty if it is unknown."""
        value = (self.status or {}).get(name)
        return value if isinstance(value, dict) else {}

    def texts(self, name: str) -> list[str]:
        """Return a list of its status; empty if it is unknown."""
        value = (self.status or {}).get(name)
        return list(map(str, value)) if isinstance(value, list) else []


@frozen
class Verdict:
    """One finding, and what to do about it. The texts quote the nodes, so they are not safe for a terminal or as HTML."""

    code: str
    level: Level
    title: str
    text: str
    next_step: str
    survives: str = ""
    """How many failures the cluster survives, in words, if that is the point."""
    guide: str = ""
    down: tuple[str, ...] = ()
    """The members that take no part in the cluster. Like ``also``, this is set only on the most urgent finding."""
    also: tuple[Verdict, ...] = ()
    """The other findings, the most urgent first."""


NO_RESPONSE = Verdict(
    "no_response",
    "bad",
    "No response",
    "No server has sent its status, so the state of the cluster is unknown.",
    "Name all nodes in --server, and check that they run. Start a stopped node with the same config and data folder.",
    guide=GUIDES["no_response"],
)
"""The verdict if there is nothing to judge."""


def judge(nodes: Sequence[Observed]) -> Verdict:
    """Return the most urgent finding. The cluster is healthy only if there is none, and nothing is unknown."""
    # An address that leads to another node tells nothing about the member.
    nodes = [
        evolve(node, status=None, responds=False) if node.text("node_id") not in ("", node.node_id) else node
        for node in nodes
    ]
    leader = _leader(nodes)
    members = [node for node in nodes if node.suffrage]
    up = _who_is_up(members, leader)
    found = [
        *_clusters(nodes),
        *_secrets(nodes, leader),
        *_tls(nodes),
        *_folders(nodes, up),
        *_problems(nodes),
        *_quorum(members, leader, up),
        *_links(members, leader, up),
        *_space(members, leader),
        *_crowding(members, leader),
        *_lag(members, leader, up),
        *_files(members),
        *_certificates(members),
        *_versions(members),
        *_unknown(members, up),
    ]
    found.sort(key=lambda each: (get_args(Level).index(each.level), list(GUIDES).index(each.code)))
    first, *others = [evolve(each, guide=GUIDES[each.code]) for each in found]
    down = tuple(name for name, is_up in up.items() if is_up is False)
    return evolve(first, down=down, also=tuple(each for each in others if each.code != "healthy"))


# Who leads, and who is up


def _leader(nodes: Sequence[Observed]) -> Observed | None:
    """Return the member that leads in the newest term that any member knows, unless it has fallen silent."""
    members = {node.node_id: node for node in nodes if node.suffrage}
    for node in sorted(members.values(), key=lambda node: -(node.number("term") or 0)):
        leader = members.get(node.text("leader_id"))
        if leader is None or leader.healthy is False or leader.text("state") not in ("", "Leader"):
            continue
        if leader.healthy or leader.responds is not False:
            return leader
    return None


def _who_is_up(members: Sequence[Observed], leader: Observed | None) -> dict[str, bool | None]:
    """Return whether each member takes part in the cluster."""
    up = {node.node_id: _is_up(node, leader) for node in members}
    voters = [node for node in members if node.suffrage == "Voter"]
    has_majority = sum(up[node.node_id] is not False for node in voters) > len(voters) // 2
    if leader is not None and not (leader.responds and has_majority):
        # A leader has a majority, or it would step down. So it is HTTP that fails here, and silence proves nothing.
        up |= {node.node_id: None for node in members if node.healthy is None and node.status is None}
    return up


def _is_up(node: Observed, leader: Observed | None) -> bool | None:
    if (
        node.text("problem_code") in ("data_lost", "copy", "displaced", "disk_full")
        or (node.status or {}).get("cluster_id") == ""
    ):
        return False
    if node.status is None:
        return node.responds if node.healthy is None else node.healthy
    if leader is None:
        return True
    if node.healthy is False:
        return False
    return node.text("leader_id") == leader.node_id or _had_leader_lately(node)


def _had_leader_lately(node: Observed) -> bool:
    contact_ms = node.number("last_contact_ms")
    return contact_ms is not None and contact_ms < ELECTION_MS


def _quorum(members: Sequence[Observed], leader: Observed | None, up: Mapping[str, bool | None]) -> Iterator[Verdict]:
    """Yield exactly one finding."""
    voters = [node for node in members if node.suffrage == "Voter"]
    down = [node for node in members if up[node.node_id] is False]
    lost = sum(node.suffrage == "Voter" for node in down)
    needed, sure = len(voters) // 2 + 1, sum(up[node.node_id] is True for node in voters)
    count = f"{sure} of {len(voters)} voters {'is' if sure == 1 else 'are'} up"
    if not voters:
        step = (
            "Start the nodes in its join_url. If they run, read its log and the leader's: they say why it is not added."
        )
        yield Verdict("no_cluster", "unknown", "No cluster yet", "The node waits to be added to a cluster.", step)
    elif len(voters) - lost < needed:
        text = f"{count}, but {needed} {'is' if needed == 1 else 'are'} needed. Keys can only be read with ?stale."
        text += "" if _with_problem(members, "data_lost") else " No acknowledged write is lost."
        step = (
            f"{_bring_back(down)} If they run, check the network: they may have a quorum of their own. "
            "Use cloudctl recover only if a majority is gone for good: it can lose writes."
        )
        yield Verdict("no_quorum", "bad", "Quorum lost", text, step)
    elif leader is None:
        yield _without_leader(voters, count, sure >= needed)
    else:
        yield _with_leader(len(voters), sure, lost, down, count)


def _without_leader(voters: Sequence[Observed], count: str, is_enough: bool) -> Verdict:
    if not is_enough:
        text = "Writes wait until a majority of the voters elects a leader."
        return Verdict("no_leader", "bad", "No leader", text, "Check that the voters run.")
    if any(_had_leader_lately(node) or _has_just_started(node) for node in voters):
        text = f"{count}, which is enough. Writes wait until they elect a leader."
        return Verdict("no_leader", "warn", "Electing a leader", text, "Wait a few seconds.")
    step = "Check that they reach each other at their raft_addr. Their logs say why a link fails."
    return Verdict("no_quorum", "bad", "Quorum lost", f"{count}, but they elect no leader.", step)


def _has_just_started(node: Observed) -> bool:
    uptime_s = (node.status or {}).get("uptime_seconds")
    return isinstance(uptime_s, int | float) and uptime_s * 1000 < ELECTION_MS


def _with_leader(voters: int, sure: int, lost: int, down: Sequence[Observed], count: str) -> Verdict:
    spare = voters - lost - (voters // 2 + 1)
    survives = f"Survives {spare or 'no'} {'further ' if lost else ''}failure{'s' if spare > 1 else ''}"
    text = "There is one voter." if voters == 1 else f"{count}."
    if sure + lost < voters:
        survives, text = "", f"At least {count}."
    if down:
        text += f" Down: {_names(down)}."
        return Verdict(
            "at_risk" if lost and not spare else "degraded", "warn", "Degraded", text, _bring_back(down), survives
        )
    if voters == 2:
        step = "Add a third voter: two voters need each other."
        return Verdict("at_risk", "warn", "At risk", text, step, survives)
    advice = " Three voters survive one failure." if voters == 1 else ""
    return Verdict("healthy", "ok", "Healthy", text + advice, "", survives)


def _bring_back(down: Sequence[Observed]) -> str:
    steps = []
    if silent := _names(node for node in down if not node.responds):
        steps.append(f"Start {silent} again, with the same config and data folder.")
    if running := _names(node for node in down if node.responds):
        steps.append(f"Read the log of {running}: the process runs, but takes no part in the cluster.")
    return " ".join(steps)


def _unknown(members: Sequence[Observed], up: Mapping[str, bool | None]) -> Iterator[Verdict]:
    if silent := _names(node for node in members if not node.text("state") and up[node.node_id] is not False):
        step = "Check that each advertise_addr can be reached, or name all nodes in cloudctl's --server."
        if all(node.responds is None for node in members if node.status is None and up[node.node_id] is not False):
            step = ""  # A page that has just opened is still waiting for the first responses.
        yield Verdict("unknown", "unknown", "Partly unknown", f"There is no status of {silent}.", step)
    if old := _names(node for node in members if node.text("state") and not _is_current(node)):
        text = f"The version of {old} does not report secrets, space and certificates."
        yield Verdict("unknown", "unknown", "Partly unknown", text, "Upgrade, one node at a time.")


def _is_current(node: Observed) -> bool:
    return isinstance((node.status or {}).get("failed_links"), dict)


# Nodes that do not belong together


def different_clusters(nodes: Sequence[Observed]) -> str:
    """Return a message if the nodes are in different clusters, otherwise an empty string."""
    clusters = _grouped(nodes, [node.cluster_id or node.text("cluster_id") for node in nodes])
    listed = "; ".join(f"{names} in {cluster_id}" for cluster_id, names in clusters.items())
    return f"The nodes are in different clusters: {listed}." if len(clusters) > 1 else ""


def _clusters(nodes: Sequence[Observed]) -> Iterator[Verdict]:
    step = "Decide which cluster to keep, and stop the nodes of the other one. Delete no data folder before that."
    if suspended := _with_problem(nodes, "two_clusters"):
        yield Verdict("two_clusters", "bad", "Two clusters", _quote(suspended), step)
    elif text := different_clusters(nodes):
        yield Verdict("two_clusters", "bad", "Two clusters", text, step)
    elif warnings := {rival: text for node in nodes for rival, text in node.entries("other_clusters").items()}:
        yield Verdict("two_clusters", "warn", "Two clusters", " ".join(map(str, warnings.values())), step)


def _blame(links: set[frozenset[str]], what: str, leader: Observed | None) -> dict[str, str]:
    """Both ends of a link report a wrong secret. Blame the node with the most such links, and rather not the leader."""
    blamed = {}
    while links:
        ends = sorted(end for link in links for end in link)
        odd = max(ends, key=lambda end: (leader is None or end != leader.node_id, ends.count(end)))
        others = sorted(end for link in links if odd in link for end in link - {odd})
        blamed[odd] = f"{odd} has no {what} in common with {', '.join(others)}."
        links = {link for link in links if odd not in link}
    return blamed


def _secrets(nodes: Sequence[Observed], leader: Observed | None) -> Iterator[Verdict]:
    pairs = {frozenset((node.node_id, peer)) for node in nodes for peer in node.texts("other_token_ids")}
    if blamed := _blame(pairs, "auth_token", leader):
        step = f"Give {', '.join(blamed)} the auth_token of the others."
        text = " ".join([*blamed.values(), "A client's token works on only some nodes."])
        yield Verdict("other_token", "warn", "Different tokens", text, step)
    pairs = {frozenset((node.node_id, peer)) for node in nodes for peer in _failed_links(node, "wrong_secret")}
    if blamed := _blame(pairs, "secret", leader):
        step = f"Give {', '.join(blamed)} the cluster_secret of the others, or their auth_token if they have no cluster_secret."
        yield Verdict("wrong_secret", "bad", "Wrong secret", " ".join(blamed.values()), step)
    if refused := _with_problem(nodes, "wrong_token"):
        step = f"Give {_names(refused)} the auth_token of the cluster, and its cluster_secret if it has one."
        yield Verdict("wrong_secret", "bad", "Wrong secret", _quote(refused), step)


def _tls(nodes: Sequence[Observed]) -> Iterator[Verdict]:
    causes = ("tls", "wrong_certificate")
    links = {
        tuple(sorted((node.node_id, peer))) for node in nodes for each in causes for peer in _failed_links(node, each)
    }
    if links:
        text = " ".join(f"TLS fails between {one} and {other}." for one, other in sorted(links))
        step = "Their logs say why, after 'no link with'. Correct tls.peer_cert, peer_key or peer_ca."
        yield Verdict("wrong_certificate", "bad", "Wrong certificate", text, step)


def _folders(nodes: Sequence[Observed], up: Mapping[str, bool | None]) -> Iterator[Verdict]:
    if lost := _with_problem(nodes, "data_lost"):
        step = f"Stop no node before you have run cloudctl backup --stale FILE. Then restart {_names(lost)}."
        yield Verdict("data_lost", "bad", "Data lost", _quote(lost), step)
    code, title = "wrong_data_folder", "Wrong data folder"
    # A node with an outdated configuration also complains of a member that was rebuilt. That member is up.
    if wrong := sorted({peer for node in nodes for peer in _failed_links(node, "wrong_instance") if not up.get(peer)}):
        text = f"The data folder of {', '.join(wrong)} is not the one that joined the cluster."
        step = "Set data_dir to the original folder. If that is lost, start the node with an empty folder and with join_url."
        yield Verdict(code, "bad", title, text, step)
    elif copies := _with_problem(nodes, "copy"):
        step = "If the node also runs on another machine, stop the one that says this. An old copy rebuilds itself if it has a join_url."
        yield Verdict(code, "bad", title, _quote(copies), step)
    elif displaced := _with_problem(nodes, "displaced"):
        step = "Stop the machine that says this. To use it again, give it another node_id and an empty data folder."
        yield Verdict(code, "bad", title, _quote(displaced), step)
    elif ids := sorted({each for node in nodes for each in node.texts("refused_ids")}):
        text = f"Another machine tries to use the id {', '.join(ids)}, and is refused."
        yield Verdict(code, "warn", title, text, "Stop it, or give it another node_id and an empty data folder.")


def _problems(nodes: Sequence[Observed]) -> Iterator[Verdict]:
    """Yield the problems that no other finding covers, including those of older and newer versions."""
    covered = (
        "data_lost",
        "two_clusters",
        "copy",
        "displaced",
        "wrong_token",
        "cannot_join",
        "disk_full",
        "leader_unreachable",
    )
    others = [node for node in nodes if node.text("problem_code") not in covered]
    if removed := [node for node in others if node.text("state") == "Removed"]:
        text = _quote(removed) if removed[0].text("problem") else f"The cluster has removed {_names(removed)}."
        yield Verdict("not_a_member", "bad", "Not a member", text, "Stop the node, or add it with cloudctl join.")
    if refusing := [node for node in others if node.text("problem") and node not in removed]:
        step = f"Until that is solved, {_names(refusing)} can serve only reads with ?stale."
        yield Verdict("suspended", "bad", "Suspended", _quote(refusing), f"Do what the message says. {step}")
    if kept_out := _with_problem(nodes, "cannot_join"):
        yield Verdict("no_cluster", "bad", "Cannot join", _quote(kept_out), "Correct that; the node keeps trying.")
    if cut_off := _with_problem(nodes, "leader_unreachable"):
        step = "Set the leader's advertise_addr to an address that the other nodes can reach."
        yield Verdict("cannot_forward", "warn", "Cannot forward writes", _quote(cut_off), step)


# Trouble ahead


def _links(members: Sequence[Observed], leader: Observed | None, up: Mapping[str, bool | None]) -> Iterator[Verdict]:
    """Followers need each other only for an election, so nothing else shows that their link is broken."""
    unlinked = {
        node.node_id: node.texts("unlinked_ids")
        for node in members
        if node.suffrage == "Voter" and up[node.node_id] and not _has_just_started(node)
    }
    pairs = [
        (one, other) for one, other in combinations(unlinked, 2) if other in unlinked[one] and one in unlinked[other]
    ]
    if leader is not None and pairs:
        text = " ".join(f"{one} and {other} cannot reach each other." for one, other in pairs)
        step = "Let every node reach the raft_addr of every other: check the firewalls. The nodes' logs say why a link fails."
        yield Verdict("broken_link", "warn", "Broken link", f"{text} If the leader fails, the election may fail.", step)


def _space(members: Sequence[Observed], leader: Observed | None) -> Iterator[Verdict]:
    step = "Free some space on that disk, or enlarge it. Do not delete the node's log or snapshots."
    if full := _with_problem(members, "disk_full"):
        yield Verdict("disk_full", "bad", "Disk full", _quote(full), step)
    if texts := [text for node in members if node not in full and (text := _disk_text(node))]:
        yield Verdict("disk_full", "warn", "Disk nearly full", " ".join(texts), step)
    for node in [leader] if leader is not None and leader.status is not None else members:
        used, limit = node.number("store_bytes") or 0, node.number("max_store_bytes") or 0
        if limit > 0 and 100 * used >= STORE_WARNING_PERCENT * limit:
            text = f"The store uses {size(used)} of {size(limit)}. Writes that do not fit are rejected."
            yield Verdict("store_full", "warn", "Store nearly full", text, "Delete keys, or raise max_store_bytes.")
            return


def _crowding(members: Sequence[Observed], leader: Observed | None) -> Iterator[Verdict]:
    places = next(filter(None, (node.entries("places") for node in (leader, *members) if node is not None)), {})
    for kind, what in (("leases", "leases"), ("lock_waiters", "waiters for locks")):
        found = places.get(kind)
        if not isinstance(found, dict) or not (held := _number(found.get("owner_used"))):
            continue
        used, limit, owner = _number(found.get("used")) or 0, _number(found.get("limit")) or 0, found.get("owner")
        who = f"The token {owner}" if owner else "Clients without an application's token"
        text = (
            f"There are {used:,} {what}, and there is room for {limit:,}. {who} {'has' if owner else 'have'} {held:,}."
        )
        step = "Stop the application if it leaks them."
        if owner and kind == "leases":
            step += f" Then end them: cloudctl lease revoke --owner {owner}"
        yield Verdict("crowded", "warn", f"Too many {what}", text, step)


def _disk_text(node: Observed) -> str:
    free, total = node.number("disk_free_bytes"), node.number("disk_total_bytes")
    enough = max(DISK_ENOUGH_BYTES, 2 * (node.number("data_dir_bytes") or 0))
    if free is None or total is None:
        return ""
    fits_snapshot = free >= 2 * (node.number("store_bytes") or 0)  # Otherwise, writes will soon be rejected.
    if fits_snapshot and (free >= enough or 100 * free >= DISK_WARNING_PERCENT * total):
        return ""
    return f"The disk of {node.node_id} has {size(free)} of {size(total)} free."


def _lag(members: Sequence[Observed], leader: Observed | None, up: Mapping[str, bool | None]) -> Iterator[Verdict]:
    """The documents are from different moments, so indexes of different nodes are not compared."""
    reported = {} if leader is None else leader.entries("lag_entries")
    texts = []
    for node in members:
        committed, applied = node.number("commit_index"), node.number("applied_index")
        to_apply = 0 if committed is None or applied is None else committed - applied
        behind = to_apply + (_number(reported.get(node.node_id, node.lag_entries)) or 0)
        if up[node.node_id] and behind > LAG_WARNING_ENTRIES:
            texts.append(f"{node.node_id} is {behind:,} entries behind.")
    if texts:
        step = "Wait, and restart no other node. If the number does not fall, check the node's disk and network."
        yield Verdict("lagging", "warn", "A node lags", " ".join(texts), step)


def _files(members: Sequence[Observed]) -> Iterator[Verdict]:
    refused = {node.node_id: node.texts("refused_files") for node in members}
    if texts := [f"{name} cannot use its new {', '.join(each)}." for name, each in refused.items() if each]:
        step = (
            "Correct the file before the node restarts. Its log says what is wrong; meanwhile it uses the old content."
        )
        yield Verdict("refused_file", "warn", "A file was refused", " ".join(texts), step)


def _certificates(members: Sequence[Observed]) -> Iterator[Verdict]:
    due = [node for node in members if (node.number("certificate_renew_in_seconds") or 0) <= 0]
    left = {node.node_id: node.number("certificate_expires_in_seconds") for node in due}
    soon = {name: left_s for name, left_s in left.items() if left_s is not None and left_s < CERTIFICATE_WARNING_S}
    text = " ".join(f"A certificate of {name} {_expiry(left_s)}." for name, left_s in soon.items())
    step = "Replace the certificate and its key. The node reloads them; its log names the file."
    if any(left_s <= 0 for left_s in soon.values()):
        yield Verdict("certificate_expires", "bad", "A certificate has expired", text, step)
    elif soon:
        yield Verdict("certificate_expires", "warn", "A certificate expires", text, step)


def _expiry(left_s: int) -> str:
    days = left_s // (24 * 60 * 60)
    return "has expired" if left_s <= 0 else f"expires in {days} days" if days > 1 else "expires within two days"


def _versions(members: Sequence[Observed]) -> Iterator[Verdict]:
    versions = _grouped(members, [node.text("version") for node in members])
    if len(versions) > 1:
        listed = "; ".join(f"{version} on {names}" for version, names in versions.items())
        text = f"The members run {listed}. New features wait for the last one."
        step = "Take a backup: the last node's upgrade cannot be undone. Then finish the upgrade, one node at a time."
        yield Verdict("mixed_versions", "warn", "Mixed versions", text, step)


# Reading the documents


def _number(value: object) -> int | None:
    return value if type(value) is int and abs(value) < 2**64 else None


def _failed_links(node: Observed, cause: str) -> list[str]:
    return [peer for peer, found in node.entries("failed_links").items() if found == cause]


def _with_problem(nodes: Iterable[Observed], *codes: str) -> list[Observed]:
    return [node for node in nodes if node.text("problem_code") in codes]


def _quote(nodes: Sequence[Observed]) -> str:
    """Return the problem of the first of these nodes, in its own words."""
    others = f" Also affected: {_names(nodes[1:])}." if nodes[1:] else ""
    return f"{nodes[0].node_id} says: {nodes[0].text('problem').removesuffix('.')}.{others}"


def _names(nodes: Iterable[Observed]) -> str:
    return ", ".join(node.node_id for node in nodes)


def _grouped(nodes: Sequence[Observed], values: Sequence[str]) -> dict[str, str]:
    """Return the names of the nodes that have each value. An empty value is unknown."""
    return {
        value: _names(node for node, own in zip(nodes, values, strict=True) if own == value)
        for value in values
        if value
    }
