"""Checks how the containers start, stop, fail and restart, and how they are confined."""

from __future__ import annotations

import time
from collections.abc import Mapping
from ipaddress import IPv4Address

from tests.shipped.containers.cloudctl import Cloudctl
from tests.shipped.containers.engine import HEALTH, Engine
from tests.shipped.containers.nodes import PORTS, ask, get, is_ready, leader, member, put, status
from tests.shipped.containers.report import CheckFailed, check, say, skip, wait_for

STOP_LIMIT_S = 3.0
FAILOVER_TIMEOUT_S = 5.0
RESTART_TIMEOUT_S = 30.0
"""Timeout until a node has ended, and again until the engine has restarted it. Engines wait a moment before a restart."""

TOKEN = "a-token-of-the-container-check"
AUDIT_DIR = "/data/audit"


def up(engine: Engine) -> dict[str, str]:
    """Start the three nodes."""
    arguments = ("up", "-d", *engine.arguments_for(PORTS))
    engine.compose(*arguments)
    found = engine.containers()
    check(f"compose {' '.join(arguments)} starts only the three nodes", sorted(found) == sorted(PORTS), found)
    wait_healthy(engine, found)
    return found


def check_logs(engine: Engine) -> None:
    say("logs")
    lines = engine.compose("logs", *engine.arguments_for(PORTS)).splitlines()
    for node in PORTS:
        check(
            f"compose logs has lines of {node}", [line for line in lines if f" {node} minicloud." in line], lines[-5:]
        )
    lines = engine.compose("logs", "node2").splitlines()
    others = [line for line in lines if " node1 minicloud." in line or " node3 minicloud." in line]
    check("compose logs node2 only has lines of node2", lines and not others, others or "no lines")


def wait_healthy(engine: Engine, found: Mapping[str, str]) -> None:
    for node, container in found.items():
        wait_for(f"{node} is healthy", lambda container=container: engine.is_healthy(container))
        wait_for(f"{node} is ready", lambda node=node: is_ready(node))


def check_confinement(engine: Engine, found: Mapping[str, str]) -> None:
    say("confinement")
    for node, container in found.items():
        inspected = engine.inspect(container)
        check(f"{node}: the root file system is read-only", inspected["HostConfig"]["ReadonlyRootfs"])
        probe = engine.execute(container, "sh", "-c", "touch /probe || touch /opt/minicloud/probe")
        check(f"{node}: a write there fails", probe.returncode and "Read-only" in probe.stderr, probe)
        script = "id -u; awk '/^(Uid|CapEff|NoNewPrivs):/ {print $2}' /proc/1/status"
        output = engine.execute(container, "sh", "-c", script).stdout
        user, node_user, capabilities, no_new_privileges = output.split()
        check(f"{node}: runs as user 10001", (user, node_user) == ("10001", "10001"), output)
        confined = int(capabilities, 16) == 0 and no_new_privileges == "1"
        check(f"{node}: has no capabilities, and cannot gain any", confined, output)
        ports = inspected["NetworkSettings"]["Ports"].values()
        hosts = [binding["HostIp"] for bindings in ports for binding in bindings or ()]
        check(f"{node}: is published on 127.0.0.1 only", hosts == ["127.0.0.1"], hosts)


def check_health(engine: Engine, found: Mapping[str, str]) -> None:
    say("health check")
    node = next(node for node in PORTS if node != leader())
    container = found[node]
    check(f"{node}: /livez responds with 200", ask(node, "GET", "/livez").status == 200)
    check(f"{node}: the health check passes", engine.execute(container, *HEALTH).returncode == 0)
    engine.run("kill", "--signal", "STOP", container)
    try:
        failed = engine.execute(container, *HEALTH)
        check(
            f"{node}: the health check fails while it is frozen",
            failed.returncode == 1 and "/livez" in failed.stdout,
            failed,
        )
        wait_for(f"{node}: it is unhealthy", lambda: not engine.is_healthy(container))
    finally:
        engine.run("kill", "--signal", "CONT", container)
    wait_healthy(engine, {node: container})
    # After a pause of more than 5 s, a node forwards no write for 2 s: it may be too old.
    wait_for(f"{node}: it forwards writes again", lambda: ask(node, "DELETE", "/kv/missing").status == 200)


def check_failover(engine: Engine, found: Mapping[str, str], cloudctl: Cloudctl | None) -> None:
    say("fail-over")
    first = str(wait_for("there is a leader", leader))
    survivors = [node for node in PORTS if node != first]
    check(f"{first} acknowledges a write", (response := put(first, "durable", b"before")).status == 200, response)
    term = (status(first) or {"term": 0})["term"]
    engine.run("kill", found[first])
    say(f"      the container of the leader {first} is killed")
    wait_for(
        f"{' or '.join(survivors)} acknowledges the next write",
        lambda: put(survivors[0], "failover", b"after").status == 200,
        FAILOVER_TIMEOUT_S,
    )
    leaders = wait_for("a survivor leads", lambda: [s for n in survivors if (s := status(n)) and s["is_leader"]])
    check("in a newer term", leaders[0]["term"] > term, leaders)
    check("the earlier write is not lost", (response := get(survivors[1], "durable")).body == b"before", response)
    if cloudctl is not None:
        cloudctl.check_without(first)
    engine.run("start", found[first])
    wait_healthy(engine, {first: found[first]})
    check(f"{first} has caught up after its restart", (response := get(first, "failover")).body == b"after", response)


def stop(engine: Engine, node: str, container: str) -> None:
    """Stop a container as compose does, and check its exit status."""
    began = time.monotonic()
    engine.run("stop", "-t", "15", container)
    took = time.monotonic() - began
    check(f"{node} stops in {took:.1f} s", took < STOP_LIMIT_S, f"expected less than {STOP_LIMIT_S:g} s")
    code = engine.inspect(container)["State"]["ExitCode"]
    check(f"{node} exits with 0", code == 0, code)


def check_restarts(engine: Engine, found: Mapping[str, str]) -> None:
    say("stop and start each node")
    order = sorted(PORTS, key=lambda node: node == leader())
    for node in order:
        stop(engine, node, found[node])
        engine.run("start", found[node])
        wait_healthy(engine, {node: found[node]})
        check(f"{node} still has its data", (response := get(node, "durable")).body == b"before", response)
    say("stop all nodes")
    for node in order:
        stop(engine, node, found[node])


def check_data_survives(engine: Engine, cloudctl: Cloudctl | None) -> None:
    say("down, and up with a token and an audit log")
    cluster_ids = set()
    engine.compose("down")
    check("down removes the containers", engine.ids() == [])
    engine.set(AUTH_TOKEN=TOKEN, MINICLOUD_AUDIT_DIR=AUDIT_DIR)
    up(engine)
    for node in PORTS:
        check(f"{node} still has the data", (response := get(node, "durable")).body == b"before", response)
        cluster_ids.add(ask(node, "GET", "/cluster/status").json()["cluster_id"])
    check("all belong to one cluster", len(cluster_ids) == 1, cluster_ids)
    response = put("node1", "protected", b"value")
    check(
        "a write without the token gets 401", response.status == 401 and response.headers["WWW-Authenticate"], response
    )
    for node in PORTS:
        response = put(node, "protected", node.encode(), Authorization=f"Bearer {TOKEN}")
        check(f"{node} accepts a write with the token", response.status == 200, response)
    check("a read needs no token", (response := get("node2", "protected")).body == b"node3", response)
    if cloudctl is not None:
        cloudctl.check_token(TOKEN)


def check_audit_log(engine: Engine) -> None:
    """Look for the requests of ``check_data_survives``."""
    say("audit log")
    found = engine.containers()

    def count(node: str, file: str, text: str) -> int:
        return engine.execute(found[node], "cat", f"{AUDIT_DIR}/{file}").stdout.count(text)

    write = '"by":"(admin)","action":"put","key":"protected"'
    for node in PORTS:
        wait_for(f"{node} has the three writes", lambda node=node: count(node, "changes.jsonl", write) >= 3)
    wait_for("node1 has the refusal", lambda: count("node1", "access.jsonl", '"action":"refused"'))
    wait_for("node2 has the read", lambda: count("node2", "access.jsonl", '"action":"read","key":"protected"'))


def check_auth_reads(engine: Engine) -> None:
    say("up with MINICLOUD_AUTH_READS")
    engine.set(AUTH_TOKEN=TOKEN, MINICLOUD_AUTH_READS="true")
    up(engine)
    for node in PORTS:
        check(f"{node} refuses a read without a token", (response := get(node, "any")).status == 401, response)
    engine.compose("down", "-v")
    engine.set(MINICLOUD_AUTH_READS="false")


def check_partition(engine: Engine) -> None:
    """Check a fail-over between two followers whose IP addresses have changed while they ran."""
    say("a partition")
    found = up(engine)
    wait_for("all three nodes are voters", lambda: all(member(node).get("suffrage") == "Voter" for node in PORTS))
    first = str(wait_for("there is a leader", leader))
    (network,) = engine.names("network")

    def address_of(node: str) -> IPv4Address:
        return IPv4Address(engine.inspect(found[node])["NetworkSettings"]["Networks"][network]["IPAddress"])

    before = {node: address_of(node) for node in PORTS if node != first}
    # Docker assigns the lowest free address, so this order swaps the two addresses.
    followers = sorted(before, key=address_of, reverse=True)
    for node in followers:
        engine.run("network", "disconnect", network, found[node])
    for node in followers:
        engine.run("network", "connect", "--alias", node, network, found[node])
        check(f"{node} has a new address", address_of(node) != before[node], before)
    engine.run("kill", found[first])
    done = engine.execute(found[followers[0]], "cloudctl", "put", "healed", "yes", "--timeout", "45s")
    check("the two elect a leader, and accept a write", done.returncode == 0, done)
    engine.compose("down", "-v")


def check_restart_policy(engine: Engine) -> None:
    """Check that the engine restarts a node that ends by itself. It does not restart one that it has sent a signal to."""
    say("a node that ends by itself")
    found = engine.containers()
    for node, container in found.items():
        policy = engine.inspect(container)["HostConfig"]["RestartPolicy"]["Name"]
        check(f"{node} has the restart policy unless-stopped", policy == "unless-stopped", policy)
    node = next(node for node in PORTS if node != leader())
    container = found[node]
    before = started_at(engine, container)
    engine.execute(container, "sh", "-c", "kill 1")
    wait_for(f"{node} has ended", lambda: started_at(engine, container) != before, RESTART_TIMEOUT_S)
    try:
        wait_for(f"{node} runs again", lambda: started_at(engine, container), RESTART_TIMEOUT_S)
    except CheckFailed:
        if engine.name != "podman":
            raise
        skip(f"the restart of {node}", "podman does not restart containers on this machine")
        engine.run("start", container)
    wait_healthy(engine, {node: container})
    check(f"{node} still has the data", (response := get(node, "durable")).body == b"before", response)


def started_at(engine: Engine, container: str) -> str:
    """Return the start time of a container as text. It is empty if the container does not run."""
    state = engine.inspect(container)["State"]
    return state["StartedAt"] if state["Running"] else ""


def check_down_deletes(engine: Engine) -> None:
    say("down -v")
    check("each node has a volume", len(volumes := engine.names("volume")) >= len(PORTS), volumes)
    engine.compose("down", "-v")
    check("compose down -v removes containers and volumes", not (found := engine.ids() + engine.names("volume")), found)
    if engine.knows_profiles:  # older versions of podman-compose keep the network
        check("and the network", not (found := engine.names("network")), found)
