"""Whenever a response has a stored value, ``access.jsonl`` has a line that covers the value's key."""

import json
import re
from base64 import b64encode
from functools import cache
from string import ascii_letters, digits
from typing import get_args

import pytest

from minicloud.kv.commands import Acquire, Delete, Put, PutMany, Verb
from tests.sim.stage import settle
from tests.unit.web.credentials import BEARER
from tests.unit.web.guarded_routes import CASES, GUARDED, HIDDEN_KEYS, HIDDEN_VALUE, GuardedCluster
from tests.unit.web.probes import DOCUMENT, FURTHER_CASES, OPEN, VALUE, cases_of, probes_of, values_in_cases
from tests.unit.web.route_options import options_of_route

NUMBER = b"739184620"  # The stored number has one more digit, so this is still there after an ``add``.
HOLDER = b"holder-Kd55v"

KEYS_BY_VALUE = {VALUE: ["app/k"], NUMBER: ["app/n"], HOLDER: ["app/lock"], HIDDEN_VALUE[:9]: HIDDEN_KEYS}
"""Each value has a multiple of three bytes, so its base64 also begins that of a longer value."""

SHOW_VALUES = {
    *("GET /kv/{key}", "GET /kv", "POST /kv/{key}", "POST /txn", "GET /watch", "GET /locks", "GET /raft/backup"),
    *("GET /history/{key}", "GET /history", "POST /undo", "POST /apply", "POST /copy"),
    *("GET /v1/kv/{key}", "PUT /v1/txn"),
}
"""If the test saw no value on one of these routes, it would have gone blind."""


OTHER_BYTES = bytes.maketrans(
    (digits + ascii_letters + "-").encode(), ("1234567891" + ascii_letters[::-1] + "_").encode()
)
"""Changes each byte of a value, but leaves a number a number."""

ADVICE = "but the audit log has no line for that: let the route's shows= name the key, see web/shown_keys.py"
ADVICE_FOR_OPEN = "but the route needs no token: declare Access.READER, with rights= and shows="


def new_stage(voters=3):
    return GuardedCluster(voters, has_audit_logs=True)


@pytest.fixture(scope="module")
def shared_stage():
    return new_stage()


def new_variants():
    """Return a simulated cluster, and for each value a variant that gets the same requests, and differs only in that value."""
    return new_stage(), {value: new_stage() for value in KEYS_BY_VALUE}


@pytest.fixture(scope="module")
def shared_variants():
    return new_variants()


def store_values(stage, altered_keys):
    def stored(key, value):
        return value.translate(OTHER_BYTES) if key in altered_keys else value

    values = {"app/k": VALUE, "app/n": NUMBER + b"0", "app/json": DOCUMENT} | dict.fromkeys(HIDDEN_KEYS, HIDDEN_VALUE)
    stage.prepare()
    stage.world.apply(
        Put("app/k", stored("app/k", b"earlier")),
        PutMany(tuple((key, stored(key, value), 0) for key, value in values.items())),
        Put("app/leased", stored("app/leased", b"10.0.0.7"), lease=stage.leases["app/"]),
        Delete("app/lock"),
        Acquire("app/lock", stored("app/lock", HOLDER), 3_600_000, f"ticket{stage.sent}"),
    )
    settle(stage.world.cluster)


def ask(stage, route, case, altered_keys=()):
    """Return the response, and the lines of its reads."""
    store_values(stage, altered_keys)
    return send(stage, route.split()[0], case, "follower"), last_reads(stage, "follower")


def send(stage, method, case, node):
    request = stage.fill_in(case, "app/", BEARER if case.right in ("all", "backup", "admin") else stage.app)
    return stage.world.begin(method, *request, node, last_address(stage))


def last_address(stage):
    """Each request comes from a new address, so no earlier line stands for it."""
    return f"10.0.{stage.sent // 256}.{stage.sent % 256}"


def last_reads(stage, node):
    lines = stage.world.audit_files(node).content("access.jsonl").splitlines()
    own = [json.loads(line) for line in lines if f'"{last_address(stage)}"'.encode() in line]
    return [line for line in own if line["action"] == "read"]


def covers(line, key):
    if "key" in line:
        return line["key"] == key
    below = key.removeprefix(line["prefix"])
    return key.startswith(line["prefix"]) and not ("delimiter" in line and line["delimiter"] in below)


def is_disruptive(route):
    """Return whether a request may change the members or the leader."""
    return route.startswith("POST /raft/")


@pytest.mark.parametrize("route", GUARDED)
def test_a_response_with_a_value_has_a_line(shared_stage, route):
    stage = new_stage() if is_disruptive(route) else shared_stage
    has_shown = False
    for case in CASES[route]:
        response, reads = ask(stage, route, case)
        for value, keys in KEYS_BY_VALUE.items():
            if value in response.body or b64encode(value) in response.body:
                has_shown = True
                assert any(covers(line, key) for line in reads for key in keys), (
                    f"{case.target} shows the value of {keys[0]}, {ADVICE}"
                )
    assert has_shown or route not in SHOW_VALUES


@pytest.mark.medium
@pytest.mark.parametrize("route", GUARDED)
def test_a_response_that_depends_on_a_value_has_a_line(shared_variants, route):
    """A follower must write the line, also if it forwards the request."""
    stage, variants = new_variants() if is_disruptive(route) else shared_variants
    has_differed = False
    for case in CASES[route]:
        response, reads = ask(stage, route, case)
        others = {value: ask(variant, route, case, KEYS_BY_VALUE[value])[0] for value, variant in variants.items()}
        for value, keys in KEYS_BY_VALUE.items():
            if without_new_secret(response) != without_new_secret(others[value]):
                has_differed = True
                assert any(covers(line, key) for line in reads for key in keys), (
                    f"the response to {case.target} depends on the value of {keys[0]}, {ADVICE}"
                )
    assert has_differed or route not in SHOW_VALUES


class ClusterPair:
    """Clusters of one node that get the same requests. Each but the first has other values in some keys."""

    ALTERED_KEYS = ((), ("app/k",), ("app/n", "app/json", "app/leased", "app/lock", *HIDDEN_KEYS))

    def __init__(self):
        self.stages = {keys: new_stage(voters=1) for keys in self.ALTERED_KEYS}
        self.stored_at = None

    def ask(self, method, case):
        """Return the first cluster's response, and the groups of keys whose values it depends on."""
        if self.stages[()].state != self.stored_at:
            for keys, stage in self.stages.items():
                store_values(stage, keys)
            self.stored_at = self.stages[()].state
        responses = {keys: send(stage, method, case, "leader") for keys, stage in self.stages.items()}
        usual = without_new_secret(responses[()])
        return responses[()], [keys for keys, response in responses.items() if without_new_secret(response) != usual]

    def has_line_for(self, keys):
        return any(covers(line, key) for line in last_reads(self.stages[()], "leader") for key in keys)


@pytest.fixture(scope="module")
def shared_pairs():
    """Reads have clusters of their own, whose history stays short."""
    return cache(lambda is_for_reads: ClusterPair())


@pytest.mark.parametrize("route", GUARDED + OPEN)
def test_every_option_is_in_a_case(route):
    unused = [option.name for option in options_of_route(route) if not values_in_cases(option)]
    assert not unused, f"add a request in which {unused[0]} takes effect to FURTHER_CASES in probes.py"


def test_every_verb_of_consuls_transactions_is_in_a_case():
    verbs = {verb for case in cases_of("PUT /v1/txn") for verb in re.findall(r'"Verb":"(.*?)"', case.body.decode())}
    assert verbs == set(get_args(Verb))


@pytest.mark.parametrize("route", GUARDED + OPEN)
def test_no_option_makes_a_response_depend_on_a_value_without_a_line(shared_pairs, route):
    """This also finds a part of a value, a comparison with it, and a value in a header or an error."""
    method = route.split()[0]
    probes = probes_of(route)
    # Each write makes the simulator's checks slower, so a route with many probes gets new clusters.
    is_shared = method == "GET" or (len(probes) < 15 and not is_disruptive(route))
    pair = shared_pairs(method == "GET") if is_shared else ClusterPair()
    advice = ADVICE_FOR_OPEN if route in OPEN else ADVICE
    has_differed = False
    for probe in probes:
        response, shown = pair.ask(method, probe)
        if probe in FURTHER_CASES.get(route, ()):
            assert response.code not in (400, 401, 403, 404), f"{probe} tests nothing: {response}"
        for keys in shown:
            has_differed = True
            assert pair.has_line_for(keys), f"the response to {probe} depends on the value of {keys[0]}, {advice}"
        if route in OPEN:
            assert b"unnamed" not in response.head + response.body, f"{probe} shows a key, {advice}"
    assert has_differed or route not in SHOW_VALUES


@pytest.mark.parametrize("route", sorted(route for route in SHOW_VALUES if route.startswith("GET")))
def test_no_header_depends_on_a_value(shared_pairs, route):
    """A HEAD request gets the same headers as a GET, but no line."""
    for probe in probes_of(route, of_first_case=True):
        assert not shared_pairs(True).ask("HEAD", probe)[1], f"HEAD shows a value to {probe}, without a line"


def without_new_secret(response):
    return re.sub(rb"mc_\w+", b"", response.head + response.body)
