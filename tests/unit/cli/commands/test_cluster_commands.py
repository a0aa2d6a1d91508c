"""``members``, ``status``, ``join``, ``remove`` and ``transfer``."""

import json

import pytest

from minicloud import __version__
from minicloud.cli import exits
from minicloud.cli.display import output
from minicloud.health import GUIDES
from tests.support.processes import TOP
from tests.support.scripted_servers import Network, document, member, members, problem, raw
from tests.unit.cli.in_process import SERVER, Cloudctl
from tests.unit.cli.pages import page

NO_SERVICES = page()
"""``status`` ends by listing the records of the services."""

LISTED = members(
    member("node1", SERVER, is_leader=True, lag_entries=0, last_contact_ms=0),
    member("n2", "127.0.0.1:9002", lag_entries=None, healthy=None, match_index=None, suffrage="Learner"),
)


def test_members_shows_the_lag(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, LISTED)
    done = cloudctl("members", "-o", "table")
    assert done.out.decode().splitlines() == [
        "node   suffrage  leader  healthy  match  lag  last contact  http            raft",
        "node1  voter     yes     yes      7      0    0 ms          127.0.0.1:9001  node1:9011",
        "n2     learner   no      -        -      -    -             127.0.0.1:9002  n2:9011",
    ]
    assert done.err == "Voters: 1. Failure tolerance: 0.\n"


def test_members_writes_tabs_for_programs(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, always=LISTED)
    plain = cloudctl("members", "-o", "plain").out
    lines = plain.decode().splitlines()
    assert lines[0].split("\t")[:6] == ["node", "suffrage", "leader", "healthy", "match", "lag"]
    assert lines[1].split("\t") == ["node1", "voter", "yes", "yes", "7", "0", "0 ms", "127.0.0.1:9001", "node1:9011"]
    assert len(lines) == 3
    assert cloudctl("members").out == plain, "stdout is not a terminal here"


def test_members_as_json_is_the_response_of_the_node(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, document({"members": [{"node_id": "x", "new": 1}], "failure_tolerance": 0}))
    assert json.loads(cloudctl("members", "-o", "json").out)["members"] == [{"node_id": "x", "new": 1}]


def test_members_reports_a_missing_leader(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, members(member("node1", SERVER)))
    assert cloudctl("members").err == "http://127.0.0.1:9001 knows no leader.\n"


STATUS = {
    "node_id": "node1",
    "state": "Leader",
    "term": 3,
    "commit_index": 40,
    "applied_index": 39,
    "leader_id": "node1",
    "last_contact_ms": 0,
    "uptime_seconds": 3725.4,
}


@pytest.mark.parametrize(
    ("used", "limit", "line"),
    [
        (900, None, "Store: 900 B, no limit."),
        (3 * 2**19, 2**30, "Store: 1.5 MiB of 1.0 GiB (0 %)."),
        (
            8192,
            10240,
            "Store: 8.0 KiB of 10.0 KiB (80 %). Writes that do not fit are rejected: delete keys, or raise max_store_bytes.",
        ),
    ],
)
def test_status_says_how_full_the_store_is(
    network: Network, cloudctl: Cloudctl, used: int, limit: int | None, line: str
) -> None:
    status = STATUS | {"store_bytes": used, "max_store_bytes": limit}
    network.serve(SERVER, members(member("node1", SERVER)), document(status), NO_SERVICES)
    done = cloudctl("status", "--check")
    assert (done.status, done.err.splitlines()[0]) == (0, line)


def test_status_shows_every_member_even_if_unreachable(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(
        SERVER, members(member("node1", SERVER), member("node2", "127.0.0.1:9002")), document(STATUS), always=raw(404)
    )
    done = cloudctl("status", "-o", "table")
    assert done.status == 0
    assert done.out.decode().splitlines() == [
        "node   state        term  commit  applied  leader  last contact  uptime  http            note",
        "node1  Leader       3     40      39       node1   0 ms          1h 2m   127.0.0.1:9001",
        "node2  unreachable  -     -       -        -       -             -       127.0.0.1:9002  connection refused",
    ]


@pytest.mark.parametrize(
    ("version", "place"), [(__version__, f"http://{SERVER}"), ("0.3.0", TOP.as_uri())], ids=["same", "older"]
)
def test_status_links_to_the_docs_of_a_node_only_if_it_has_our_version(
    network: Network, cloudctl: Cloudctl, version: str, place: str
) -> None:
    status = STATUS | {"failed_links": {}, "problem": "Wait.", "version": version}
    network.serve(SERVER, members(member("node1", SERVER)), document(status), NO_SERVICES)
    assert cloudctl("status").err.endswith(f" See {place}/{GUIDES['suspended']}\n")


def test_status_ends_with_the_verdict_and_the_next_step(network: Network, cloudctl: Cloudctl) -> None:
    status = STATUS | {"failed_links": {}, "problem": "Wait\x1b[2J.", "certificate_expires_in_seconds": 3 * 86400}
    network.serve(SERVER, *[members(member("node1", SERVER)), document(status), NO_SERVICES] * 2)
    done = cloudctl("status")
    verdict, also, step = done.err.splitlines()
    assert verdict == "Verdict: Suspended. node1 says: Wait\\x1b[2J."
    assert also == "Also: A certificate expires. A certificate of node1 expires in 3 days."
    assert step.startswith("Next: ")
    assert step.endswith(f" See {TOP.as_uri()}/{GUIDES['suspended']}")
    assert (done.status, len(done.out.splitlines())) == (0, 2)
    done = cloudctl("status", "--json")
    found = json.loads(done.out)["verdict"]
    assert (found["code"], found["also"][0]["code"], done.err) == ("suspended", "certificate_expires", "")


NO_HISTORY = "History: none is kept, so changes cannot be undone. To begin: cloudctl history-rule set"


@pytest.mark.parametrize(
    ("fields", "remarks"),
    [
        ({"keeps_history": True, "history_bytes": 0}, []),
        ({"keeps_history": False}, [NO_HISTORY]),
        (
            {"history_bytes": 1024, "max_history_bytes": 2048, "history_cut_seconds_ago": 7260},
            ["History: 1.0 KiB of 2.0 KiB. It was cut short 2h 1m ago, for lack of room."],
        ),
    ],
)
def test_status_tells_of_a_missing_or_shortened_history_without_calling_it_a_fault(
    network: Network, cloudctl: Cloudctl, fields: dict[str, object], remarks: list[str]
) -> None:
    network.serve(
        SERVER, members(member("node1", SERVER)), document(STATUS | {"failed_links": {}} | fields), NO_SERVICES
    )
    done = cloudctl("status", "--check")
    *lines, verdict = done.err.splitlines()
    assert (done.status, lines) == (0, remarks)
    assert verdict.startswith("Verdict: Healthy.")


def test_status_gives_a_verdict_if_no_server_responds(cloudctl: Cloudctl) -> None:
    done = cloudctl("status")
    error, _hint, verdict, step = done.err.splitlines()
    assert (done.status, done.out) == (exits.UNAVAILABLE, b"")
    assert error.startswith("cloudctl: No server responds")
    assert verdict.startswith("Verdict: No response.")
    assert step.startswith("Next: ")


def test_status_detects_an_address_of_another_node(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, members(member("node2", SERVER)), document(STATUS))
    assert "this address belongs to node1" in cloudctl("status").out.decode()


def test_status_shows_why_a_node_is_suspended(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(
        SERVER,
        members(),
        document({**STATUS, "state": "Learner", "problem": "node2 may be in a cluster."}),
        NO_SERVICES,
    )
    shown = cloudctl("status").out.decode()
    assert "node1" in shown
    assert "node2 may be in a cluster." in shown


@pytest.mark.parametrize("servers", [[SERVER, "127.0.0.1:9003"], ["127.0.0.1:9003", SERVER]])
def test_status_shows_a_displaced_node_beside_the_member_that_has_its_id(
    network: Network, cloudctl: Cloudctl, servers: list[str]
) -> None:
    listed = [member("node1", SERVER), member("node2", "127.0.0.1:9002")]
    displaced = {**STATUS, "node_id": "node2", "state": "Removed", "problem": "Another machine has taken over."}
    statuses = {SERVER: STATUS, "127.0.0.1:9002": {**STATUS, "node_id": "node2"}, "127.0.0.1:9003": displaced}
    for server, status in statuses.items():
        first = [members(*listed)] if server == servers[0] else []
        network.serve(server, *first, always=document(status))
    done = cloudctl("-s", ",".join(f"http://{server}" for server in servers), "status", "--check")
    rows = [line.split("\t")[-2:] for line in done.out.decode().splitlines() if line.startswith("node2")]
    assert rows == [["127.0.0.1:9002", ""], ["127.0.0.1:9003", "Another machine has taken over."]]
    assert done.status == 5


def test_status_notes_a_refused_machine_but_the_cluster_is_healthy(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, members(member("node1", SERVER)), document({**STATUS, "refused_ids": ["node3"]}), NO_SERVICES)
    done = cloudctl("status", "--check")
    assert b"Another machine runs as node3, and is refused" in done.out
    assert done.status == 0


@pytest.mark.parametrize(
    ("second", "status"),
    [
        ({"state": "Follower"}, 0),
        ({"state": "Follower", "leader_id": "node3"}, 5),
        ({"state": "Candidate", "leader_id": None}, 5),
        ({"state": "Follower", "problem": "its cluster is another one"}, 5),
        (None, 5),
    ],
)
def test_status_check_exits_5_unless_the_cluster_is_healthy(
    network: Network, cloudctl: Cloudctl, second: dict[str, object] | None, status: int
) -> None:
    there = "127.0.0.1:9002"
    network.serve(SERVER, members(member("node1", SERVER), member("node2", there)), document(STATUS), always=raw(404))
    if second is not None:
        network.serve(there, document({**STATUS, "node_id": "node2", **second}))
    done = cloudctl("status", "--check")
    assert done.status == status
    assert b"node2" in done.out


@pytest.mark.parametrize(
    ("listed", "reported", "risk"),
    [
        ({"healthy": False}, {}, "node3 is down."),
        ({"healthy": False, "suffrage": "Learner"}, {}, "node3 is down."),
        ({"lag_entries": 6000}, {}, "node3 is 6,001 entries behind."),
        ({"lag_entries": 0}, {"commit_index": 6039}, "node3 is 6,000 entries behind."),
        ({}, {"unlinked_ids": ["node2"]}, "node2 has no link with node3."),
        ({}, {"unlinked_ids": ["node2"], "uptime_seconds": 0.5}, "node2 has no link with node3."),
        ({}, {"unix_time": 1_800_000_600}, "The clock of node3 is 10 minutes ahead of the other members'."),
        ({}, {"unix_time": 1_800_000_060}, ""),
        ({}, {"refused_files": ["data_key_file"]}, "node3 could not start again with its data_key_file."),
        ({}, {"refused_files": ["tls.cert"]}, ""),
        ({"lag_entries": 4000}, {}, ""),
        ({"lag_entries": 6000, "suffrage": "Learner"}, {"unlinked_ids": ["node2"]}, ""),
        ({}, {"unlinked_ids": ["removed"]}, ""),
        ({}, {"version": "0.9.0"}, ""),
    ],
)
def test_status_check_does_not_clear_an_unsafe_restart(
    network: Network, cloudctl: Cloudctl, listed: dict[str, object], reported: dict[str, object], risk: str
) -> None:
    third = "127.0.0.1:9003"
    leader = STATUS | {"version": __version__, "cluster_id": "one", "unix_time": 1_800_000_000}
    follower = leader | {"state": "Follower"}
    listing = members(member("node1", SERVER, is_leader=True), member("node2", OTHER), member("node3", third, **listed))
    network.serve(SERVER, listing, document(leader), NO_SERVICES)
    network.serve(OTHER, document(follower | {"node_id": "node2"}))
    network.serve(third, document(follower | {"node_id": "node3"} | reported))
    done = cloudctl("status", "--check", "--json")
    assert (done.status, done.err) == ((5, f"cloudctl: The check has failed: {risk}\n") if risk else (0, ""))


@pytest.mark.parametrize(("lacking", "status"), [("node1", 5), ("node2", 0)])
def test_status_check_fails_if_the_leader_has_no_key_of_an_issuer(
    network: Network, cloudctl: Cloudctl, lacking: str, status: int
) -> None:
    def status_of(node_id: str, state: str) -> object:
        issuers = {"jwt_issuers": {"a": "kv"}, "issuers_without_keys": ["a"] if node_id == lacking else []}
        return document(STATUS | issuers | {"node_id": node_id, "state": state})

    listing = members(member("node1", SERVER, is_leader=True), member("node2", OTHER))
    network.serve(SERVER, listing, status_of("node1", "Leader"), NO_SERVICES)
    network.serve(OTHER, status_of("node2", "Follower"))
    done = cloudctl("status", "--check", "--json")
    assert (done.status, "cloudctl transfer node2" in done.err) == (status, bool(status))


@pytest.mark.parametrize(
    ("first", "second", "lines"),
    [
        ({"data_key_id": "1f"}, {"data_key_id": "1f"}, ["Data keys: 1f (node1, node2)."]),
        ({"data_key_id": "1f"}, {}, ["Data keys: 1f (node1), unknown (node2)."]),
        ({"data_key_id": "1f"}, None, ["Data keys: 1f (node1), unknown (node2)."]),
        ({"data_key_id": "1f"}, {"data_key_id": "1f", "node_id": "other"}, ["Data keys: 1f (node1), unknown (node2)."]),
        (
            {"data_key_id": "", "set_aside_folders": ["damaged-1"]},
            {"data_key_id": "1f"},
            [
                "Data keys: plain (node1), 1f (node2).",
                "Not encrypted, unlike other members: node1. See docs/encryption.md#if-a-member-is-not-encrypted.",
                "Never rewritten, so perhaps plain or under an old key: damaged-1 on node1.",
            ],
        ),
        ({"data_key_id": "", "set_aside_folders": ["damaged-1"]}, {}, []),
    ],
)
def test_status_gives_each_members_data_key_if_any_has_one(
    network: Network, cloudctl: Cloudctl, first: dict[str, object], second: dict[str, object] | None, lines: list[str]
) -> None:
    listing = members(member("node1", SERVER, is_leader=True), member("node2", OTHER))
    network.serve(SERVER, listing, document(STATUS | first), always=raw(404))
    if second is not None:
        network.serve(OTHER, document(STATUS | {"node_id": "node2", "state": "Follower"} | second))
    said = cloudctl("status").err.splitlines()
    assert [line for line in said if line.startswith(("Data keys", "Not encrypted", "Never"))] == lines


def test_status_check_exits_5_without_a_leader(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(
        SERVER, members(member("node1", SERVER)), document({**STATUS, "state": "Follower", "leader_id": None})
    )
    assert cloudctl("status", "--check").status == 5


def test_status_as_json_has_reports_for_all_members(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(
        SERVER, members(member("node1", SERVER), member("node2", "127.0.0.1:9002")), document(STATUS), always=raw(404)
    )
    first, second = json.loads(cloudctl("-o", "json", "status").out)["members"]
    assert (first["reachable"], first["status"]["term"]) == (True, 3)
    assert (second["reachable"], second["status"], second["reason"]) == (False, None, "connection refused")


def test_join_remove_and_transfer_send_their_arguments(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, always=raw(204))
    assert "node4: joined, becomes a voter" in cloudctl("join", "node4", "127.0.0.1:9014").out.decode()
    cloudctl("join", "node5", "h:1", "--http-addr", "h:2", "--learner")
    assert cloudctl("remove", "node4", "--force").out == b"node4: removed\n"
    assert cloudctl("transfer").out == b"another member leads now\n", "the new leader is unknown"
    assert cloudctl("transfer", "node2").out == b"node2: leads now\n"
    assert json.loads(cloudctl("-o", "json", "transfer", "node2").out) == {"node_id": "node2", "transferred": True}
    assert [json.loads(seen.body) for seen in network.seen[:3]] == [
        {"node_id": "node4", "raft_addr": "127.0.0.1:9014", "voter": True},
        {"node_id": "node5", "raft_addr": "h:1", "http_addr": "h:2", "voter": False},
        {"node_id": "node4", "force": True},
    ]


def test_transfer_shows_the_new_leader(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, raw(204), members(member("node1", SERVER), leader="node3"))
    assert cloudctl("transfer").out == b"node3: leads now\n"


@pytest.mark.parametrize("arguments", [("node5", "foo"), ("node5", "127.0.0.1:9015", "--http-addr", "9005")])
def test_join_rejects_an_address_without_host_or_port(cloudctl: Cloudctl, arguments: tuple[str, ...]) -> None:
    done = cloudctl("join", *arguments)
    assert done.status == 2
    assert "expected host:port" in done.err


@pytest.mark.parametrize(
    ("seconds", "shown"),
    [(0.2, "0s"), (59, "59s"), (61, "1m 1s"), (3600, "1h 0m"), (90000, "1d 1h"), (None, "-"), (True, "-"), (-1, "-")],
)
def test_durations_have_two_units(seconds: object, shown: str) -> None:
    assert output.duration(seconds) == shown


OTHER = "127.0.0.1:9002"


@pytest.mark.parametrize("name", ["node1", "node2"])
def test_status_fails_if_the_servers_are_in_different_clusters(network: Network, cloudctl: Cloudctl, name: str) -> None:
    network.serve(
        SERVER, members(member("node1", SERVER, is_leader=True)), document(STATUS | {"cluster_id": "one"}), NO_SERVICES
    )
    network.serve(OTHER, document(STATUS | {"node_id": name, "cluster_id": "two"}))
    done = cloudctl("-s", f"{SERVER},{OTHER}", "status")
    assert done.status == 5
    assert done.err.startswith(
        f"cloudctl: The nodes are in different clusters: node1 in one; {name} in two.\nVerdict: Two clusters."
    )
    assert done.out.decode().splitlines()[2].endswith("in cluster two")


def test_status_shows_a_warning_about_another_cluster_and_stays_healthy(network: Network, cloudctl: Cloudctl) -> None:
    warned = STATUS | {"other_clusters": {"old": "There is another cluster."}}
    network.serve(SERVER, members(member("node1", SERVER, is_leader=True)), document(warned), NO_SERVICES)
    done = cloudctl("status", "--check")
    assert done.status == 0
    assert "There is another cluster." in done.out.decode()


def test_dismiss_finds_the_member_that_has_met_the_cluster(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, LISTED, problem(404, "unknown_cluster"))
    network.serve(OTHER, raw(204))
    done = cloudctl("dismiss", "old")
    assert (done.status, done.out) == (0, b"old: dismissed\n")


def test_dismiss_reports_an_unknown_cluster_rather_than_a_member_that_is_down(
    network: Network, cloudctl: Cloudctl
) -> None:
    network.serve(SERVER, LISTED, problem(404, "unknown_cluster"))
    assert cloudctl("dismiss", "typo").status == exits.NOT_FOUND
