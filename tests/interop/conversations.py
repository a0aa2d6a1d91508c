"""The requests that both Consul and minicloud get. Each conversation begins without keys and sessions."""

from __future__ import annotations

import re
import time
from collections.abc import Callable

from tests.interop.programs import TOKEN
from tests.interop.transcript import UNKNOWN_SESSION, Transcript, operation

CONVERSATIONS: dict[str, Callable[[Transcript], None]] = {}

LOCK_FLAGS, SEMAPHORE_FLAGS = 3304740253564472344, 16210313421097356768
FUTURE = 10**12
KIB = 1024

SOON, LATE = "wait=500ms", "wait=20s"
"""For a read that nothing wakes, and for one that must end early. A busy machine changes neither outcome."""


def conversation(talk: Callable[[Transcript], None]) -> Callable[[Transcript], None]:
    CONVERSATIONS[talk.__name__] = talk
    return talk


def fill(t: Transcript, *keys: str) -> None:
    for key in keys:
        t.put(f"kv/{key}", key.encode())


# Keys


@conversation
def one_key(t: Transcript) -> None:
    t.get("kv/a")
    t.get("kv/a?raw")
    for value in (b"one", b"one", b"two", b"", b"\x00\xff\n", b'{"a": 1}', b"<html>"):
        t.put("kv/a", value)
        t.get("kv/a")
    t.put("kv/a", b"text")
    t.get("kv/a?raw")
    for value in (b"", b"\x00\xff\n", b"<html>"):
        t.put("kv/a", value)
        with t.unrecorded():
            raw = t.get("kv/a?raw")
        t.note("the raw value", [raw.status, raw.body.hex()])
        with t.differing("type of a `raw` value"):
            t.get("kv/a?raw")
    for content_type in ("application/json", "application/x-www-form-urlencoded", "nonsense"):
        t.put("kv/a", b"flags=1&" + content_type.encode(), Content_Type=content_type)
        t.get("kv/a")
    t.delete("kv/a")
    t.delete("kv/a")
    t.get("kv/a")
    t.put("kv/a", b"again")
    t.get("kv/a")


@conversation
def flags(t: Transcript) -> None:
    for number in (1, 1, 0, LOCK_FLAGS, SEMAPHORE_FLAGS, 2**64 - 1, "007", 2**64, -1, "%2B1", "1.5", "0x10", "x", ""):
        t.put(f"kv/a?flags={number}", b"v")
        t.get("kv/a")
    t.put("kv/a", b"v")
    t.get("kv/a")


@conversation
def names_of_keys(t: Transcript) -> None:
    for key in (
        "a%2Fb",
        "a+b",
        "a%20b",
        "a%252Fb",
        "folder/",
        "%C3%A9%F0%9F%98%80",
        "a%3Fb%23",
        "a:b@c=d",
        "%22%3C%5C",
        ".a",
    ):
        t.put(f"kv/{key}", b"v")
        t.get(f"kv/{key}")
    t.get("kv/a/b")
    t.get("kv/folder")
    t.get("kv/?keys")
    t.put("kv/" + "k" * KIB, b"v")
    for method in ("GET", "PUT", "DELETE"):
        t.ask(method, "kv/")


@conversation
def unusual_names_of_keys(t: Transcript) -> None:
    with t.differing("`//`, `/./` or `/../` in a path"):
        fill(t, "a//b", "a/../b", "a/./b", "/a")
    with t.differing("key over 1024 bytes, or not UTF-8"):
        fill(t, "k" * (KIB + 1), "a%FFb")
    with t.differing("control character in a key"):
        fill(t, "a%00b", "a%0Ab")
    with t.differing("control character in the key of a transaction"):
        t.txn(operation("set", "a\nb"))
    fill(t, "a%zz")
    with t.differing("`/v1/kv` without its last `/`"):
        t.get("kv?recurse")


@conversation
def listings(t: Transcript) -> None:
    for query in ("kv/?recurse", "kv/?keys", "kv/?keys&separator=/", "kv/a?recurse", "kv/a?keys"):
        t.get(query)
    fill(t, "b", "a/c/d", "a/b", "a", "a/", "a/c/e", "ab", "a-b--c", "A", "%C3%A9", "%F0%9F%98%80", "%EF%BD%9E")
    for prefix in ("", "a", "a/", "a/c", "a/c/", "a/c/d", "none"):
        for query in ("recurse", "keys", "keys&separator=/"):
            t.get(f"kv/{prefix}?{query}")
    for query in ("keys&separator=--", "keys&separator=a", "keys&separator=", "keys&seperator=/", "keys&separator=%2F"):
        t.get(f"kv/a?{query}")
    for query in ("recurse=", "recurse=1", "recurse=false", "keys=false", "recurse&keys", "recurse&raw", "keys&raw"):
        t.get(f"kv/a/c?{query}")
    t.get("kv/a/c?recurse&separator=/")
    t.get("kv/a?separator=/")


@conversation
def deleting(t: Transcript) -> None:
    fill(t, "a", "a/b", "a/c", "ab", "b", "c")
    for path in ("a/", "a/?recurse", "none?recurse", "a?recurse=false", "b?recurse&cas=1", "?recurse"):
        t.delete(f"kv/{path}")
        t.get("kv/?keys")


@conversation
def check_and_set(t: Transcript) -> None:
    t.put("kv/a?cas=5", b"missing")
    t.put("kv/a?cas=0", b"first")
    t.put("kv/a?cas=0", b"second")
    first = t.get("kv/a").index
    t.put(f"kv/a?cas={first}", b"first")
    t.get("kv/a")
    t.put(f"kv/a?flags=3&cas={first}", b"third")
    t.put(f"kv/a?cas={first}", b"fourth")
    for index in (FUTURE, 2**64 - 1, 2**64, -1, "x", ""):
        t.put(f"kv/a?cas={index}", b"bad")
        t.delete(f"kv/a?cas={index}")
    t.delete("kv/a?cas=0")
    t.delete(f"kv/a?cas={first}")
    current = t.get("kv/a").index
    t.delete(f"kv/a?cas={current}")
    t.get("kv/a")
    t.delete(f"kv/a?cas={current}")
    t.delete("kv/a?cas=0")
    t.put(f"kv/a?cas={current}", b"deleted")


@conversation
def sizes(t: Transcript) -> None:
    t.put("kv/a", b"v" * 512 * KIB)
    t.get("kv/a")
    t.get("kv/a?raw")
    t.txn(operation("set", "a", b"v" * 300 * KIB))
    t.put("kv/a", b"v" * (KIB * KIB + 1))
    t.txn(operation("set", "a", b"v" * (KIB * KIB + 1)))
    t.txn(*(operation("delete", f"k{number}") for number in range(64)))
    with t.differing("size of a value"):
        t.put("kv/a", b"v" * (512 * KIB + 1))
        t.put("kv/a", b"v" * KIB * KIB)
        t.txn(operation("set", "a", b"v" * 512 * KIB))
    with t.differing("operations in a transaction"):
        for count in (65, 128, 129):
            t.txn(*(operation("delete", f"k{number}") for number in range(count)))


@conversation
def large_trees(t: Transcript) -> None:
    with t.unrecorded():
        for first in range(0, 10_001, 64):
            t.txn(*(operation("set", f"p/{number}") for number in range(first, first + 64)))
        names, entries = t.get("kv/p/?keys").json(), t.get("kv/p/?recurse").json()
    t.note("the names are complete and sorted", [len(names), names == sorted(names)])
    t.note("the entries have these names", [entry["Key"] for entry in entries] == names)
    with t.differing("`get-tree` and `delete-tree`"):
        t.txn(operation("delete-tree", "p/"))
    t.delete("kv/p/?recurse")
    t.get("kv/?keys")


@conversation
def parameters_of_all_requests(t: Transcript) -> None:
    fill(t, "a")
    for query in (
        "unknown=1",
        "dc=dc1",
        "dc=",
        "consistent",
        "stale",
        "stale=",
        "consistent&stale",
        "pretty",
    ):
        t.get(f"kv/a?{query}")
        t.get(f"session/list?{query}")
    t.get("kv/a?dc=dc2")
    with t.differing("failed read of sessions"):
        t.get("session/list?dc=dc2")
    t.get("kv/a?ns=team")
    t.get("kv/a?partition=default")
    t.get("kv/a", X_Consul_Namespace="team")
    with t.differing("`ns=default`"):
        t.get("kv/a?ns=default")
    with t.differing("`partition` other than `default`"):
        t.get("kv/a?partition=team")
        t.get("kv/a", X_Consul_Partition="team")
    t.get("kv/none?stale")
    t.get("kv/?recurse&stale")
    t.get("kv/?keys&consistent")
    t.put("kv/a?dc=dc1&unknown&flags=1&flags=2", b"v")
    t.put("kv/a?dc=dc2", b"other")
    t.delete("kv/a?dc=dc2")
    t.put("session/create?dc=dc2")
    t.put("txn?dc=dc2", [operation("delete", "a")])
    t.get("kv/a")


@conversation
def methods(t: Transcript) -> None:
    fill(t, "a")
    for method in ("POST", "PATCH"):
        t.ask(method, "kv/a")
    with t.differing("`HEAD`"):
        t.ask("HEAD", "kv/a")
    with t.differing("`OPTIONS`"):
        t.ask("OPTIONS", "kv/a")
    for path in ("txn", "session/create", f"session/renew/{UNKNOWN_SESSION}", f"session/destroy/{UNKNOWN_SESSION}"):
        t.get(path)
        t.ask("POST", path)
    for path in ("session/list", f"session/info/{UNKNOWN_SESSION}", "status/leader", "status/peers", "agent/self"):
        t.put(path)


@conversation
def headers_of_requests(t: Transcript) -> None:
    with t.differing("headers such as `If-Match`, `Idempotency-Key` and `Content-Encoding`"):
        t.put("kv/a", b"v", If_Match='"1"')
        t.put("kv/a", b"v", Idempotency_Key="first")
        t.put("kv/a", b"v", Content_Encoding="gzip")


@conversation
def tokens(t: Transcript) -> None:
    t.put(f"kv/a?token={TOKEN}", b"query", X_Consul_Token="")
    t.put("kv/a", b"bearer", X_Consul_Token="", Authorization=f"Bearer {TOKEN}")
    t.put(f"kv/a?token={TOKEN}", b"query first", X_Consul_Token="wrong")
    t.put("kv/a", b"header first", Authorization="Bearer wrong")
    t.put("kv/a?token=wrong", b"no")
    for token in ("", "wrong"):
        t.put("kv/a", b"no", X_Consul_Token=token)
        t.delete("kv/a", X_Consul_Token=token)
        t.get("kv/a", X_Consul_Token=token)
        t.put("session/create", X_Consul_Token=token)
        t.get("agent/self", X_Consul_Token=token)
    t.put("txn", [operation("delete", "a")], X_Consul_Token="wrong")
    t.get("kv/?recurse", X_Consul_Token="wrong")
    t.get("kv/a")
    with t.differing("transaction without the token that it needs"):
        t.put("txn", [operation("delete", "a")], X_Consul_Token="")
    with t.differing("listing without the token that it needs"):
        t.get("kv/?recurse", X_Consul_Token="")
        t.get("session/list", X_Consul_Token="")
    with t.unrecorded():
        status = t.get("status/leader", X_Consul_Token="").status
    t.note("the status of /v1/status/leader without a token", status)


# Blocking reads


@conversation
def waiting_for_a_key(t: Transcript) -> None:
    missing = t.get("kv/a").index
    t.note("the index is the same", t.get(f"kv/a?index={missing}&{SOON}").index == missing)
    with t.blocked(f"kv/a?index={missing}&{LATE}") as created:
        t.put("kv/a", b"one")
    first = created[0].index
    with t.blocked(f"kv/a?index={first}&wait=2s"):
        fill(t, "ab", "a/b", "b")
        t.put("kv/a", b"one")
    with t.blocked(f"kv/a?raw&stale&index={first}") as changed:
        t.put("kv/a", b"two")
    t.get(f"kv/a?index={first}&{LATE}")
    with t.blocked(f"kv/a?consistent&index={changed[0].index}&{LATE}") as flagged:
        t.put("kv/a?flags=1", b"two")
    with t.blocked(f"kv/a?index={flagged[0].index}&{LATE}") as deleted:
        t.delete("kv/a")
    t.note("the index has grown", deleted[0].index > flagged[0].index)
    t.get(f"kv/a?index={flagged[0].index}&{LATE}")


@conversation
def waiting_for_a_prefix(t: Transcript) -> None:
    fill(t, "p/stays")
    changes = [
        lambda: t.put("kv/p/a", b"new"),
        lambda: t.txn(operation("set", "p/b", b"b"), operation("set", "p/c/d", b"d")),
        lambda: t.delete("kv/p/a"),
        lambda: t.delete("kv/p/c?recurse"),
        lambda: t.txn(operation("delete", "p/b")),
    ]
    for query in ("recurse", "keys&separator=/"):
        index = t.get(f"kv/p/?{query}").index
        for change in changes:
            with t.blocked(f"kv/p/?{query}&index={index}&{LATE}") as woken:
                change()
            t.note("the index has grown", woken[0].index > index)
            before, index = index, woken[0].index
        t.get(f"kv/p/?{query}&index={before}&{LATE}")
        with t.blocked(f"kv/p/?{query}&index={index}&wait=1s") as unchanged:
            t.put("kv/other", query.encode())
        t.note("the index is the same", unchanged[0].index == index)
    with t.blocked(f"kv/p/?recurse&index={index}&{LATE}") as emptied:
        t.delete("kv/p/?recurse")
    t.note("the index has grown", emptied[0].index > index)
    fill(t, "p/a")
    with t.unrecorded(), t.blocked(f"kv/p/?recurse&index={t.get('kv/p/?recurse').index}&wait=2s") as emptied:
        index = t.get("kv/p/a").index
        t.delete("kv/p?recurse")
    with t.differing("index of a prefix after a shorter prefix is deleted"):
        t.note("the index has grown", emptied[0].index > index)


@conversation
def parameters_of_waiting(t: Transcript) -> None:
    fill(t, "a", "p/a")
    index = t.get("kv/a").index
    for query in (
        LATE,
        f"index=0&{LATE}",
        f"index=&{LATE}",
        "index=1&wait=1h",
        "index=1&wait=0",
        "index=1&wait=",
        "index=1&wait=-1s",
    ):
        t.get(f"kv/a?{query}")
    for wait in ("0.001s", "94ms", "0.19476945400238037s", "0m0.1s", "100us", "x", "5", "1d", "1S"):
        t.get(f"kv/a?index={index}&wait={wait}")
    for bad in ("x", "-1", "1.5", 2**64):
        t.get(f"kv/a?index={bad}")
    before = t.get("kv/p/?recurse").index
    fill(t, "other")
    after = t.get("kv/p/?recurse").index
    with t.differing("index of a prefix without `index`"):
        t.note("the index of an unchanged prefix is the same", after == before)
    with t.differing("`index` from the future"):
        t.get(f"kv/a?index={FUTURE}&wait=2s")
        t.get(f"kv/p/?recurse&index={FUTURE}&wait=2s")


@conversation
def waiting_for_sessions_and_locks(t: Transcript) -> None:
    first = t.session(LockDelay="0s")
    index = t.get("session/list").index
    t.get(f"session/list?index={index}&{SOON}")
    with t.blocked(f"session/list?index={index}&{LATE}"):
        second = t.session(LockDelay="0s", Behavior="delete")
    fill(t, "awaited")
    for change in (f"acquire={first}", f"release={first}", f"acquire={first}"):
        with t.blocked(f"kv/awaited?index={t.get('kv/awaited').index}&{LATE}"):
            t.put(f"kv/awaited?{change}", b"awaited")
    with t.blocked(f"kv/awaited?index={t.get('kv/awaited').index}&{LATE}"):
        t.put(f"session/destroy/{first}")
    t.put(f"kv/awaited?acquire={second}")
    listed, info = t.get("kv/?recurse").index, t.get(f"session/info/{second}").index
    with t.blocked(f"kv/?recurse&index={listed}&{LATE}"), t.blocked(f"session/info/{second}?index={info}&{LATE}"):
        t.put(f"session/destroy/{second}")


# Sessions


@conversation
def life_of_a_session(t: Transcript) -> None:
    t.get("session/list")
    plain = t.put("session/create").json()["ID"]
    named = t.session(Name="é <b>", TTL="30s", LockDelay="1s", Behavior="delete", Node=t.node, Checks=[])
    for session in (plain, named, UNKNOWN_SESSION):
        t.get(f"session/info/{session}")
        t.put(f"session/renew/{session}")
    for path in ("list", f"node/{t.node}", "node/other"):
        t.get(f"session/{path}")
    for session in (plain, plain, UNKNOWN_SESSION):
        t.put(f"session/destroy/{session}")
    t.get(f"session/info/{plain}")
    t.put(f"session/renew/{plain}")
    t.get("session/list")
    t.get("kv/?keys")
    for session in ("", "nonsense"):
        t.put(f"session/renew/{session}")
        t.put(f"session/destroy/{session}")
    t.get("session/info/")
    t.get("session/node/")
    with t.differing("failed read of sessions"):
        t.get("session/info/nonsense")


def create_and_show(t: Transcript, *bodies: object) -> None:
    for body in bodies:
        created = t.put("session/create", body)
        if created.status == 200:
            t.get(f"session/info/{created.json()['ID']}")


@conversation
def fields_of_a_session(t: Transcript) -> None:
    create_and_show(
        t, {}, None, {"Unknown": 1}, {"name": "n", "ttl": "10.0s", "lockdelay": "0.001s", "BEHAVIOR": "delete"}
    )
    create_and_show(
        t, dict.fromkeys(("Name", "TTL", "LockDelay", "Behavior", "Node", "Checks", "NodeChecks", "ServiceChecks"))
    )
    create_and_show(t, *({"TTL": ttl} for ttl in ("", "0s", "10s", "1m0s", "15000ms", "24h")))
    create_and_show(t, *({"LockDelay": delay} for delay in (0, 15, 999, 1000, 5_000_000_000, "0s", "994ms", "2m")))
    create_and_show(t, *({"Behavior": behavior} for behavior in ("", "release")))
    create_and_show(t, {"Checks": []}, {"Checks": ["serfHealth"]}, {"NodeChecks": []}, {"NodeChecks": ["serfHealth"]})
    create_and_show(t, {"Node": ""}, {"Name": "n" * 256})
    session = t.session(ServiceChecks=[])
    with t.differing("empty `ServiceChecks`"):
        t.get(f"session/info/{session}")
    session = t.session(Name="n" * 257)
    with t.differing("`Name` of a session over 256 characters"):
        t.get(f"session/info/{session}")
    with t.differing("odd fields of a session"):
        for body in ({"LockDelay": "-1s"}, {"LockDelay": True}):
            t.put("session/create", body)


@conversation
def bad_sessions(t: Transcript) -> None:
    for body in (
        *(b"{", b"[]", b"text", b'"text"', {"Name": 1}, {"Checks": "serfHealth"}),
        *({"TTL": ttl} for ttl in ("9s", "24h1s", "-10s", "10", "x", "1d", 10)),
        *({"LockDelay": delay} for delay in ("x", "15")),
        *({"Behavior": behavior} for behavior in ("keep", "DELETE")),
        *({"Node": "other"}, {"Checks": ["web"]}, {"NodeChecks": ["web"]}, {"ServiceChecks": [{"ID": "web"}]}),
    ):
        t.put("session/create", body)
    t.get("session/list")


@conversation
def locking(t: Transcript) -> None:
    ours, theirs = t.session(), t.session()
    for number, query in enumerate(
        (
            *(f"release={ours}", f"acquire={ours}&flags={LOCK_FLAGS}", f"acquire={ours}", f"acquire={theirs}"),
            *(f"release={theirs}", f"release={ours}&flags=2", f"release={ours}", f"acquire={theirs}", "plain"),
            *(f"acquire={ours}", f"acquire={theirs}", f"release={theirs}", "plain", f"acquire={ours}"),
        )
    ):
        t.put(f"kv/lock?{query}", b"%d" % number)
        t.get("kv/lock")
    t.put(f"kv/lock?acquire={ours}", b"%d" % number)
    t.put(f"kv/lock?cas={t.get('kv/lock').index}", b"checked")
    t.get("kv/lock")
    for session in (UNKNOWN_SESSION, "nonsense", ""):
        t.put(f"kv/lock?acquire={session}")
        t.put(f"kv/lock?release={session}")
    for query in (f"cas=0&acquire={ours}", f"cas=0&release={ours}", f"acquire={ours}&release={ours}"):
        t.put(f"kv/lock?{query}")
    t.get("kv/lock")
    t.delete("kv/lock")
    t.put(f"kv/lock?acquire={theirs}")
    t.put(f"session/destroy/{ours}")
    t.get("kv/lock")
    t.put(f"kv/lock?acquire={ours}")


@conversation
def end_of_a_session(t: Transcript) -> None:
    heir = t.session()
    for behavior in ("release", "delete"):
        for delay in ("0s", "60s"):
            session, prefix = t.session(Behavior=behavior, LockDelay=delay), f"{behavior}-{delay}"
            for key in ("a", "b", "released"):
                t.put(f"kv/{prefix}/{key}?acquire={session}&flags=7", b"v")
            t.put(f"kv/{prefix}/released?release={session}", b"v")
            t.put(f"session/destroy/{session}")
            t.get(f"kv/{prefix}?recurse")
            t.put(f"kv/{prefix}/a?acquire={heir}")
            t.txn(operation("lock", f"{prefix}/a", b"changed", Session=heir))
            t.put(f"kv/{prefix}/released?acquire={heir}")
            t.put(f"kv/{prefix}/b", b"plain")
            t.delete(f"kv/{prefix}/b")
            t.put(f"kv/{prefix}/b?acquire={heir}")


@conversation
def time_of_a_session(t: Transcript) -> None:
    """With a TTL of 10 s, a session ends after 20 s. Its lock-delay ends 4 s later."""
    renewed, heir, began = t.session(TTL="10s"), t.session(), time.monotonic()
    expiring = t.session(TTL="10s", LockDelay="4s")
    t.put(f"kv/timed?acquire={expiring}")
    t.get(f"kv/timed?index={t.get('kv/timed').index}&wait=12s")
    t.put(f"session/renew/{renewed}")
    t.get(f"kv/timed?index={t.get('kv/timed').index}&{LATE}")
    t.note("the session has lived for twice its TTL", time.monotonic() - began >= 20)
    t.put(f"kv/timed?acquire={heir}")
    t.put(f"session/renew/{expiring}")
    time.sleep(5)
    t.put(f"kv/timed?acquire={heir}")
    t.get("session/list")


# Transactions


@conversation
def reading_verbs(t: Transcript) -> None:
    session = t.session()
    fill(t, "p/b", "p/a")
    t.put(f"kv/held?acquire={session}&flags=5", b"held")
    t.put("kv/empty")
    index = t.get("kv/held").index
    for key in ("held", "p/a", "empty", "none"):
        for verb in ("get", "check-not-exists"):
            t.txn(operation(verb, key))
        with t.differing("`get-or-empty`"):
            t.txn(operation("get-or-empty", key))
        for expected in (index, 0):
            t.txn(operation("check-index", key, Index=expected))
        for holder in (session, UNKNOWN_SESSION, ""):
            t.txn(operation("check-session", key, Session=holder))
    for prefix in ("p/", "", "none"):
        t.txn(operation("get-tree", prefix))
    for query in ("stale", "consistent", "stale&consistent"):
        t.put(f"txn?{query}", [operation("get", "p/a"), operation("get", "p/b")])


@conversation
def writing_verbs(t: Transcript) -> None:
    def show(*operations: object) -> None:
        t.txn(*operations)
        t.get("kv/?recurse")

    show(operation("set", "a", b"one", Flags=SEMAPHORE_FLAGS))
    with t.differing("write in a transaction that changes nothing"):
        t.txn(operation("set", "a", b"one", Flags=SEMAPHORE_FLAGS))
    t.get("kv/a")
    show(operation("set", "a"))
    first = t.get("kv/a").index
    for key, index in (("a", 0), ("a", first), ("a", first), ("b", first), ("b", 0)):
        show(operation("cas", key, b"checked", Index=index))
    for key, index in (("a", 0), ("a", first), ("a", t.get("kv/a").index), ("a", first), ("a", 0)):
        show(operation("delete-cas", key, Index=index))
    show(operation("delete", "b"), operation("delete", "none"))
    fill(t, "p/a", "p/b", "q")
    for prefix in ("p/", "none", ""):
        show(operation("delete-tree", prefix))
    ours, theirs = t.session(), t.session()
    steps = (
        *(("unlock", ours), ("lock", ours), ("lock", ours), ("lock", theirs), ("unlock", theirs), ("set", theirs)),
        *(
            ("lock", UNKNOWN_SESSION),
            ("lock", ""),
            ("unlock", ""),
            ("unlock", ours),
            ("unlock", ours),
            ("lock", theirs),
        ),
    )
    for number, (verb, session) in enumerate(steps):
        show(operation(verb, "in-txn", b"%d" % number, Session=session, Flags=1))


@conversation
def several_operations(t: Transcript) -> None:
    session = t.session()
    fill(t, "a", "p/old")
    index = t.get("kv/a").index
    for operations in (
        [operation("set", "b", b"1"), operation("get", "b"), operation("set", "b", b"2"), operation("get", "b")],
        [operation("set", "p/new", b"v"), operation("delete", "p/old"), operation("get-tree", "p/")],
        [operation("delete-tree", "p/"), operation("check-not-exists", "p/new"), operation("cas", "p/new", Index=0)],
        [operation("lock", "c", Session=session), operation("check-session", "c", Session=session)],
        [operation("unlock", "c", Session=session), operation("lock", "c", Session=session)],
        [operation("set", "a", b"lost"), operation("check-index", "a", Index=index)],
        [operation("delete", "a"), operation("get", "a")],
        [operation("get", "none"), operation("delete-tree", ""), operation("check-index", "b", Index=1)],
        [operation("set", "brief", b"v"), operation("delete", "brief")],
        [operation("delete", "a"), operation("set", "a", b"a")],
    ):
        t.txn(*operations)
        t.get("kv/?recurse")


@conversation
def bodies_of_transactions(t: Transcript) -> None:
    t.txn(operation("set", "a", b"go", Flags=0, Index=0, Session="") | dict.fromkeys(("Node", "Service", "Check")))
    t.txn({"kv": {"verb": "set", "KEY": "a", "value": "eA==", "flags": None, "index": None, "session": None}})
    t.txn(operation("set", "a", Value=None))
    for body in (b"[]", b"null", b"", b"[", b"{}", b"[1]", b"[{}]", b'[{"KV": null}]', b'[{"KV": {}}]'):
        t.put("txn", body)
    for bad in (
        *(operation("unknown", "a"), operation("SET", "a"), operation("set", ""), operation("get", "")),
        *(operation("delete", ""), operation("set", "a", Key=1), operation("set", "a", Unknown=1)),
        *(operation("set", "a", Value=value) for value in ("not base64!", "eA", 1)),
        *(operation("set", "a", Flags=number) for number in (-1, 2**64, 1.5, "1")),
        *(operation("cas", "a", Index=number) for number in (-1, 2**64 - 1, "1")),
        operation("lock", "a", Session="nonsense"),
    ):
        t.txn(operation("set", "b", b"never"), bad)
    t.get("kv/?recurse")
    t.txn({"Node": {"Verb": "get", "Node": {"Node": "other"}}})
    with t.differing("`Value` as an array of numbers"):
        t.txn(operation("set", "a", Value=[104, 105]))


# Beyond keys and sessions


@conversation
def status_and_agent(t: Transcript) -> None:
    with t.unrecorded():
        leader, peers, agent = (t.get(path) for path in ("status/leader", "status/peers", "agent/self"))
    for path, reply in (("status/leader", leader), ("status/peers", peers), ("agent/self", agent)):
        t.note(f"status and type of {path}", [reply.status, reply.headers["content-type"]])
    t.note("the leader is a host and a port", re.fullmatch(r"127\.0\.0\.1:\d+", leader.json()) is not None)
    t.note("the leader is one of the peers", leader.json() in peers.json())
    t.note("the data centre", agent.json()["Config"]["Datacenter"])
    t.note("the parts of agent/self", sorted(agent.json()))
    t.note("the fields of the member", sorted(agent.json()["Member"]))
    t.note("the version", agent.json()["Config"]["Version"])
    t.note("the agent names the leader", agent.json()["Stats"]["consul"]["leader_addr"] == leader.json())
    with t.differing("`/v1/agent/self`"):
        t.note("the statistics", sorted(agent.json()["Stats"]))


@conversation
def odd_ids_of_sessions(t: Transcript) -> None:
    shifted = "----" + t.session().replace("-", "")
    with t.unrecorded():
        found = t.get(f"session/info/{shifted}").json()
    t.note("hyphens may stand anywhere", len(found))
    for session in (
        "1" * 36,
        "-" * 2 + "a" * 34,
        "-" * 4 + "A" * 32,
        "-" + "1" * 35,
        "-" * 6 + "1" * 30,
        "g" * 36,
        "1" * 32,
    ):
        with t.unrecorded():
            info = t.get(f"session/info/{session}")
        t.note(f"the status of session/info/{session}", info.status)
        for path in ("session/renew/", "session/destroy/", "kv/lock?acquire=", "kv/lock?release="):
            t.put(path + session)


@conversation
def other_routes(t: Transcript) -> None:
    with t.differing("other routes"):
        for path in ("unknown", "session/unknown", "txn/more"):
            t.get(path)
        for path in ("catalog/services", "health/service/web", "agent/services", "acl/policies", "event/list"):
            t.get(path)
