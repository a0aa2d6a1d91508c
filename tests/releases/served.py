"""Lists what a running cluster serves: routes with their parameters and fields, metrics, and the JSON of cloudctl.

It knows the nodes only from outside, so it works for the last release, too. As in ``declared``, additions leave each line true.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.support.cluster import NAMES, Cluster, Node, wait_for
from tests.support.plain_http import Response
from tests.support.processes import CLOUDCTL, run

EVENTS = "GET /events?format=json"

REQUESTS = (
    "PUT /kv/a/b?forward&timeout=5s",
    "GET /kv/a/b?format=json&min_revision=1",
    "GET /kv/missing",
    "GET /kv?prefix=a/&start=a/&limit=1&stale",
    "GET /kv?keys_only",
    "GET /kv?delimiter=/",
    "GET /kv?count",
    "DELETE /kv/gone?forward",
    "GET /health",
    "GET /livez",
    "GET /readyz",
    "GET /raft/status",
    "GET /raft/config",
    "GET /raft/ping",
    "GET /cluster/members",
    "GET /cluster/status",
    EVENTS,
    "GET /dashboard",
    "GET /history/a/b",
    "GET /history?prefix=a/",
    "GET /history-rules",
    "GET /rights",
)
"""Each is sent to the leader and to a follower."""

COMMANDS = (
    "put c d",
    "get c",
    "list --values",
    "delete c",
    "history c",
    "undo c --yes",
    "history-rule list",
    "forget c",
    "status",
    "members",
    "bench put --duration 0.1 --connections 1 --keys 1",
)
"""Each is run with ``-o json``."""

NO_ELECTIONS = {"MINICLOUD_ELECTION_TIMEOUT_MS": "[300000, 600000]"}
"""For a cluster that ``served`` asks. Its founder stays the leader, however busy the machine is."""

_OWN_HEADER = re.compile("etag|minicloud-.*|content-type")


@contextlib.contextmanager
def cluster_of(folder: Path, **variables: str) -> Iterator[Cluster]:
    """Return three nodes that are ready. With PYTHONPATH as a variable, they are those of another release."""
    with contextlib.closing(Cluster(folder)) as cluster:
        cluster.copy_shipped_configs()
        for node in cluster.members.values():
            node.start(**variables)
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        yield cluster


def served(cluster: Cluster, **variables: str) -> set[str]:
    """Return all promises. ``variables``: for cloudctl."""
    name = cluster.leader()
    leader, follower = cluster.members[name], cluster.members[cluster.others(name)[0]]
    found = {*_described(leader), *_printed(leader, variables)}
    for role, node in (("leader", leader), ("follower", follower)):
        found |= {f"{role} {promise}" for promise in (*_responses(node), *_metrics(node))}
    return found


def _full_events(node: Node) -> Response | None:
    """Ask for ``/events``. Return the response if it has all its fields: a sample, and a full report of each member.

    A node shows the last report that it got from each member. The leader's has no lags if it is from before its election.
    """
    response = node.ask(*EVENTS.split())
    document = response.json()
    is_sampled = all(document[name]["samples"] for name in ("rates", "member_rates"))
    reports = [each["reported"] for each in document["cluster"]["members"]]
    is_full = is_sampled and all(reports) and any(each["lag_entries"] for each in reports)
    return response if is_full else None


def _ask(node: Node, request: str) -> Response:
    if request == EVENTS:
        return wait_for(lambda: _full_events(node), "/events has all its fields")
    return node.ask(*request.split())


def _responses(node: Node) -> Iterator[str]:
    for request in REQUESTS:
        response = _ask(node, request)
        yield f"{request}: status {response.status}"
        yield from (f"{request}: header {name}" for name in response.headers if _OWN_HEADER.fullmatch(name))
        if "json" in response.headers.get("content-type", ""):
            yield from (f"{request}: field {path}" for path in fields(response.json()))


def fields(document: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of all fields in a JSON document. A node's name becomes ``NODE``."""
    if isinstance(document, list):
        for item in document:
            yield from fields(item, f"{path}[]")
    elif isinstance(document, dict):
        for name, value in document.items():
            inner = f"{path}.{'NODE' if name in NAMES else name}"
            yield inner
            # The pace is null in a node's first ten seconds. ``_described`` promises its fields.
            if name != "pace":
                yield from fields(value, inner)


def _metrics(node: Node) -> Iterator[str]:
    text = node.ask("GET", "/metrics").body.decode()
    for name, kind in re.findall(r"^# TYPE (?!process_|python_)(\S+) (\S+)", text, re.MULTILINE):
        if not name.endswith("_created"):
            yield f"metric {name} is a {kind}"
    for name, labels in re.findall(r"^(?!process_|python_)(\w+)\{(.*)\}", text, re.MULTILINE):
        if not name.endswith("_created"):
            yield from (f"metric {name} has the label {label}" for label in re.findall(r'(\w+)="', labels))


def _printed(node: Node, variables: dict[str, str]) -> Iterator[str]:
    for command in COMMANDS:
        done = run(
            node.folder, CLOUDCTL, "-s", f"127.0.0.1:{node.http_port}", "-o", "json", *command.split(), **variables
        )
        assert done.returncode == 0, done.stderr
        yield from (f"cloudctl -o json {command.split()[0]}: field {path}" for path in fields(json.loads(done.stdout)))


def _described(node: Node) -> Iterator[str]:
    """Yield what ``/openapi.json`` promises."""
    document = node.json("/openapi.json")
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {path}"
            yield f"route {route}"
            yield from (
                f"route {route} {promise}" for promise in _operation(operation, document["components"]["schemas"])
            )


def _operation(operation: dict[str, Any], schemas: dict[str, Any]) -> Iterator[str]:
    parameters = operation.get("parameters", ())
    yield from (f"takes {each['in']} {each['name']}" for each in parameters)
    yield f"needs ({', '.join(each['name'] for each in parameters if each.get('required'))})"
    bodies = {"takes": operation.get("requestBody", {}), "returns": operation["responses"].get("200", {})}
    for verb, body in bodies.items():
        for content_type, content in body.get("content", {}).items():
            yield f"{verb} {content_type}"
            yield from (f"{verb} field {path}" for path in _properties(content.get("schema", {}), schemas))


def _properties(schema: Any, schemas: dict[str, Any], path: str = "") -> Iterator[str]:
    """Like ``fields``, for a JSON schema."""
    if not isinstance(schema, dict):
        return
    if "$ref" in schema:
        yield from _properties(schemas[schema["$ref"].rpartition("/")[2]], schemas, path)
    for choice in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        yield from _properties(choice, schemas, path)
    yield from _properties(schema.get("items"), schemas, f"{path}[]")
    yield from _properties(schema.get("additionalProperties"), schemas, f"{path}.*")
    for name, inner in schema.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from _properties(inner, schemas, f"{path}.{name}")
