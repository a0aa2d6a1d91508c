"""Writes the data that is recorded for a release. It knows the node only from outside."""

from __future__ import annotations

import json
from typing import Any

from tests.support.cluster import Node, wait_for
from tests.support.with_token import with_token

JSON = {"Content_Type": "application/json"}

ADMIN_TOKEN = "the-token-of-the-administrator"

SECRET_KEYS = 50
SECRET_VERSIONS = 120
"""For each of those keys. One step of a ``forget`` handles 2,500 versions, so these need three."""

REPEATS = 15
"""More versions than a key keeps by default, so that repeats are dropped."""


def write_keys(node: Node, prefix: str) -> None:
    """Use every command that writes keys."""
    for key, value in (("text", "Größe".encode()), ("binary", bytes(range(256))), ("empty", b""), ("gone", b"1")):
        node.put(f"{prefix}/{key}", value)
    node.put(f"{prefix}/%C3%A4%20%2F..", b"first")
    node.put(f"{prefix}/%C3%A4%20%2F..", b"second")
    node.succeed("DELETE", f"/kv/{prefix}/gone")
    assert node.ask("PUT", f"/kv/{prefix}/text", b"never", If_Match='"1"').status == 412

    lock = node.succeed("PUT", f"/kv/{prefix}/lock?ttl=1000h", b"holder").revision
    node.succeed("PUT", f"/kv/{prefix}/fenced?fence={prefix}/lock:{lock}", b"1")
    node.succeed("PUT", f"/kv/{prefix}/brief?ttl=1ms", b"1")
    wait_for(lambda: node.ask("GET", f"/kv/{prefix}/brief").status == 404, "the key expires")
    assert node.ask("POST", f"/kv/{prefix}/counter?add=5", Idempotency_Key=prefix).status == 200
    then = [{"put": {"key": f"{prefix}/tree/{name}", "value": name}} for name in "ab"]
    txn = {"if": [{"key": f"{prefix}/text", "exists": True}], "then": [*then, {"add": {"key": f"{prefix}/sum"}}]}
    assert node.ask("POST", "/txn", json.dumps(txn).encode(), **JSON).json()["succeeded"]
    node.succeed("POST", f"/locks/{prefix}/jobs/lock?ttl=1000h&ticket=holder")
    node.succeed("DELETE", f"/kv?prefix={prefix}/jobs/")  # Up to format 10, this frees that lock.
    node.succeed("DELETE", f"/kv?prefix={prefix}/tree/a")
    line = json.dumps({"key": f"{prefix}/imported", "value": "1"}).encode()
    imported = node.ask("POST", "/kv", line, Content_Type="application/x-ndjson", Idempotency_Key=f"import-{prefix}")
    assert imported.status == 200

    lease = node.succeed("POST", f"/leases?ttl=1000h&name={prefix}").json()["id"]
    node.succeed("PUT", f"/kv/{prefix}/leased?lease={lease}", b"1")
    node.succeed("PUT", f"/v1/kv/{prefix}/flagged?flags=7", b"1")
    session = node.succeed("PUT", "/v1/session/create").json()["ID"]
    assert node.succeed("PUT", f"/v1/kv/{prefix}/held?acquire={session}", b"1").json()
    queue = f"/locks/{prefix}/queued?ttl=1000h&wait=0&ticket="
    node.succeed("POST", queue + "holder")
    assert node.ask("POST", queue + "first").json()["queued"]
    assert node.ask("PUT", f"/kv/{prefix}/queued", b"never").status == 409


def post(node: Node, target: str, document: object, **headers: str) -> Any:
    response = node.ask("POST", target, json.dumps(document).encode(), **JSON, **headers)
    assert response.status == 200, response
    return response.json()


def put_with_note(node: Node, key: str, value: bytes, note: str) -> None:
    assert node.ask("PUT", f"/kv/{key}", value, Minicloud_Note=note).status == 200


def write_history(admin: Node, prefix: str) -> dict[str, Any]:
    """Use the history and tokens. Return what a test needs to go on: secrets of tokens, a lease and a revision."""
    old = post(admin, "/tokens", {"name": f"{prefix}-old", "prefixes": [f"{prefix}/"]})["token"]
    before = with_token(admin, old)
    lease = before.succeed("POST", "/leases?ttl=1000h").json()["id"]
    put_with_note(before, f"{prefix}/noted", b"first", "by the old token")
    revision = before.put(f"{prefix}/deleted", b"1")

    new = post(admin, f"/tokens/{prefix}-old", {"grace": "0"})["token"]
    after = with_token(admin, new)
    put_with_note(after, f"{prefix}/noted", b"second", "by the new token")
    after.put(f"{prefix}/noted", b"second")
    after.succeed("DELETE", f"/kv/{prefix}/deleted")

    for rule in ("off/&versions=0", "few/&versions=2&age=1000d", "removed/&versions=1", "secret/&versions=1000"):
        admin.succeed("PUT", f"/history-rules?prefix={prefix}/{rule}")
    for number in range(5):
        for folder in ("off", "few", "removed"):
            after.put(f"{prefix}/{folder}/key", b"%d" % number)
    admin.succeed("DELETE", f"/history-rules?prefix={prefix}/removed/")
    for _ in range(REPEATS):
        after.put(f"{prefix}/repeated", b"the same")

    post(after, f"/apply?prefix={prefix}/file/", {"values": {"a": "1", "b": "1"}}, Minicloud_Note="first file")
    applied = post(after, f"/apply?prefix={prefix}/file/", {"values": {"a": "2", "c": "2"}})
    after.succeed("POST", f"/undo?revision={applied['revision']}")
    after.succeed("POST", f"/copy?source={prefix}/file/&target={prefix}/copied/")
    after.succeed("POST", f"/copy?source={prefix}/copied/&target={prefix}/moved/&move")
    post(after, f"/apply?merge&prefix={prefix}/moved/", {"values": {"c": "3"}, "delete": ["b"]})

    put_with_note(after, f"{prefix}/password", b"forget me", "forget this note")
    after.put(f"{prefix}/password", b"current")
    admin.succeed("POST", f"/forget?key={prefix}/password")
    return {"old_token": old, "new_token": new, "lease": lease, "revision": revision}


def write_tokens(admin: Node, prefix: str) -> dict[str, str]:
    """Create a token with read prefixes, one for backups and one for an administrator. Edit and rotate the first.

    Return the secrets.
    ``heir`` is the first token's new secret. In releases up to 0.20, it belongs to a token that replaces the first.
    """
    rights = {
        "mixed": {"prefixes": [f"{prefix}/run/", f"{prefix}/empty"]},
        "backup": {"backup": True},
        "admin": {"admin": True},
    }
    secrets = {}
    for name, fields in rights.items():
        secrets[name] = post(admin, "/tokens?raw_prefix", {"name": f"{prefix}-{name}", **fields})["token"]
    edit = {"remove_prefixes": [f"{prefix}/empty"], "add_read_prefixes": [f"{prefix}/text"]}
    assert admin.ask("PATCH", f"/tokens/{prefix}-mixed?raw_prefix", json.dumps(edit).encode(), **JSON).status == 200
    secrets["heir"] = post(admin, f"/tokens/{prefix}-mixed", {"grace": "876000h"})["token"]
    return secrets


def begin_to_forget(admin: Node, prefix: str) -> None:
    """Write many versions, and begin to forget them. The node must be an ``interrupted_node``."""
    keys = [f"{prefix}/secret/{number:02}" for number in range(SECRET_KEYS)]
    for value in [*["forget me"] * SECRET_VERSIONS, "current"]:
        post(admin, "/txn", {"then": [{"put": {"key": key, "value": value}} for key in keys]})
    assert admin.ask("POST", f"/forget?prefix={prefix}/secret/").json()["code"] == "outcome_unknown"


def finish_forgetting(admin: Node) -> None:
    """Let an ``interrupted_node`` do the remaining steps. Each command about the history does one, even if it changes nothing."""
    wait_for(lambda: admin.ask("PUT", "/history-rules?prefix=").status == 200, "no step is left")


def history_of(admin: Node) -> dict[str, Any]:
    """Wait until nothing is left to forget, and return the whole history with its rules."""

    def whole() -> Any:
        page = admin.json("/history?prefix=&limit=1000")
        is_done = not page.get("next_cursor") and "forget me" not in json.dumps(page)
        return page if is_done else None

    page = wait_for(whole, "the forget is finished")
    rules = admin.json("/history-rules")["rules"]
    return {"versions": page["versions"], "forgotten": page["forgotten"], "rules": rules}
