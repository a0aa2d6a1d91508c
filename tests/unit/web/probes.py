"""Requests that try to get a value out of a route: each of its cases, with each of its options in turn."""

import re
from functools import cache

from minicloud.http.problems import Problem
from minicloud.web.options import parse_options
from minicloud.web.routing import Access
from tests.unit.web.backups import with_checksum
from tests.unit.web.credentials import JSON
from tests.unit.web.guarded_routes import CASES, DECLARED, GUARDED, NDJSON, RightsCase
from tests.unit.web.route_options import BodyField, options_of_route

VALUE = b"value-Zq81xw"
"""The value of the key ``@k``. There are also the counter ``@n``, the lock ``@lock``, and ``@leased`` with the lease."""

DOCUMENT = b'{"host": "db1",\n "port": 5432}'
"""The value of the key ``@json``, for an option that picks a line or a field."""

FULL_BACKUP = with_checksum(
    b'{"format":"minicloud-backup","version":1,"cluster_id":"c","revision":1,"keys":0,'
    b'"time":"2026-03-01T00:00:00Z","tokens":[],"history_rules":[]}\n'
)

OPEN = sorted(name for name, declared in DECLARED.items() if declared.access is Access.OPEN)


def case(target, body=None, headers=None):
    """The administrator sends it."""
    return RightsCase("admin", target, body and body.encode(), (JSON if body else {}) | (headers or {}))


FURTHER_CASES = {
    "GET /kv/{key}": [case("/kv/@k?timeout=5s&consistency=stale", headers={"If-Match": "*"})],
    "GET /kv": [
        case("/kv?prefix=@&keys_only"),
        case("/kv?prefix=@&keys_only&delimiter=n&limit=5&cursor="),
        case("/kv?prefix=@&keys_only&at=<revision>"),
        case(f"/kv?prefix=@&keys_only&contains={VALUE.decode()}"),
        case("/kv?prefix=@&contains_in_header&in_values&ignore_case", headers={"Minicloud-Contains": "ZQ81"}),
        case("/kv?prefix=app&raw_prefix", headers=NDJSON),
    ],
    "GET /history/{key}": [
        case("/history/@k?keys_only"),
        case("/history/@k?previous&since=1&before=1000000&limit=5&cursor=&by=app"),
    ],
    "GET /history": [case("/history?prefix=@&keys_only")],
    "GET /watch": [case("/watch?key=@k&keys_only&from=1", headers={"Minicloud-Heartbeat": "timed"})],
    "GET /leases": [case("/leases?cursor=0&owner=app")],
    "GET /locks": [case("/locks?limit=5&cursor=")],
    "GET /tokens": [case("/tokens?can_read=@k&can_write=@k")],
    "POST /undo": [
        case("/undo?key=@k"),
        case("/undo?revision=<revision>&partial"),
        case("/undo?revisions=<revision>&if_plan=1-1-00"),
        case("/undo?by=app&since=<revision>"),
    ],
    "POST /apply": [
        case("/apply?prefix=@&allow_empty", "{}"),
        case(
            "/apply?prefix=&merge&raw_prefix",
            '{"values_base64":{"@k":"eA=="},"flags":{"@k":1},"delete":["@n"],"if_revisions":{"@k":<revision>}}',
        ),
    ],
    "POST /copy": [
        case("/copy?source=@&target=copied/&chosen", '{"keys":["k"]}'),
        case("/copy?source=@&target=copied/&excluding&mode=exact", '{"exclude":["k"]}'),
    ],
    "PUT /history-rules": [case("/history-rules?prefix=&all&versions=20&age=30d")],
    "POST /forget": [case("/forget?prefix=app/")],
    "PUT /kv/{key}": [case("/kv/@k?keep=flags&redirect", "x", {"Minicloud-Note": "why", "Minicloud-Ticket": "x"})],
    "POST /kv/{key}": [case("/kv/@n?add=1&ttl=1h")],
    "POST /txn": [
        case("/txn", '{"if":[{"key":"@k","revision":<revision>},{"key":"@k","create_revision":1}]}'),
        case("/txn", '{"if":[{"key":"@k","value_base64":"eA=="}]}'),
        case("/txn", '{"then":[{"put":{"key":"@k","value_base64":"eA==","ttl":"1h"}}]}'),
        case("/txn", '{"then":[{"delete":{"key":"@k"}},{"add":{"key":"@n","by":2,"ttl":"1h"}}]}'),
    ],
    "POST /leases": [case("/leases?ttl=1h&name=job")],
    "POST /locks/{key}": [case("/locks/@lock?ttl=1h&wait=0&mode=try&ticket=<unique>")],
    "GET /v1/kv/{key}": [case("/v1/kv/@?keys&pretty&wait=1s")],
    "PUT /v1/kv/{key}": [case("/v1/kv/@k?pretty", "x")],
    "PUT /v1/txn": [case("/v1/txn", '[{"KV":{"Verb":"set","Key":"@k","Value":"eA==","Namespace":"","Partition":""}}]')],
    "POST /raft/restore": [
        case("/raft/restore?replace&revive_tokens", FULL_BACKUP.decode(), NDJSON | {"Minicloud-Sent-After": "1"})
    ],
    "POST /raft/join": [
        case(
            "/raft/join?forward",
            '{"node_id":"next","raft_addr":"10.0.0.8:9011","http_addr":"10.0.0.8:8011","voter":false,'
            '"instance_id":"","cluster_id":"","only":""}',
        )
    ],
    "POST /raft/remove": [case("/raft/remove", '{"node_id":"n1","force":false}')],
    "POST /raft/transfer": [case("/raft/transfer", '{"node_id":"n1"}')],
    "POST /raft/verify": [case("/raft/verify?forward")],
    "POST /tokens": [
        case("/tokens", '{"name":"t<unique>","prefixes":["@"],"read_prefixes":["zoo/"],"read_only":false,"ttl":"1h"}'),
        case("/tokens", '{"name":"t<unique>","backup":true,"admin":false}'),
    ],
    "PATCH /tokens/{name}": [
        case("/tokens/mixed", '{"add_prefixes":["a/"],"add_read_prefixes":["b/"],"remove_prefixes":["shared/"]}')
    ],
    "POST /tokens/{name}": [case("/tokens/writer", '{"grace":"1h","ttl":"1d"}')],
    "GET /events": [case("/events?format=json&samples_after=0&changes_after=0&member_samples_after=0")],
    "GET /rights": [case("/rights?uncounted")],
}
"""Cases for the options that ``guarded_routes.py`` does not need to test the rights, and for open routes."""

NEED_AN_ISSUER = {
    "POST /tokens": [case("/tokens", '{"name":"job","all_keys":true,"issuer":"https://ci.example","subject":"job"}')]
}
"""The clusters have no issuer of JWTs, so they refuse these cases."""

ABOUT_THE_CLUSTER = {
    *("timeout", "stale", "consistency", "min_revision", "forward", "redirect", "fence"),
    *("Idempotency-Key", "Minicloud-Note"),
}
"""Nearly every route has these options, so to save time they are added only to its first case."""


def cases_of(route):
    cases = [*CASES.get(route, ()), *FURTHER_CASES.get(route, ()), *NEED_AN_ISSUER.get(route, ())]
    if route in OPEN:  # A route that declares no options could still look at its query.
        path = re.sub(r"{.*}", "@k", route.split()[1])
        cases += [case(path + query) for query in ("", "?key=@k", "?name=@k", "?prefix=")]
    return cases


@cache
def values_in_cases(option):
    """Return the values that an option has in the cases of all routes that share it."""
    routes = [route for route in GUARDED + OPEN if option in options_of_route(route)]
    return [value for route in routes for each in cases_of(route) for value in option.values_in(each)]


def probes_of(route, of_first_case=False):
    """Return the route's cases, and then each of them with one more option, or with another value of an option."""
    cases = cases_of(route)
    probes = list(cases)
    for option in options_of_route(route):
        for each in cases[:1] if of_first_case or option.name in ABOUT_THE_CLUSTER else cases:
            probes += [option.added_to(each, value) for value in _values_to_try(option, each)]
    distinct = {repr(probe): probe for probe in probes if probe in cases or _has_valid_query(route, probe)}
    return list(distinct.values())


def _values_to_try(option, case):
    """A string may name a key that the case does not name, be compared with a value, or pick a field of ``DOCUMENT``."""
    if isinstance(option, BodyField) and option.values_in(case):
        return option.likely_values([])  # A body has many keys, and each of them is in a case anyway.
    known = option.values_in(case) or values_in_cases(option)
    return [*known[:1], *option.likely_values(["@n", VALUE.decode(), "host"])]


def _has_valid_query(route, probe):
    declared = DECLARED[route].options
    query = re.sub(r"<\w+>", "1", probe.target.partition("?")[2]).replace("@", "app/")
    try:
        return declared is None or bool(parse_options(declared, query.encode()))
    except Problem:
        return False
