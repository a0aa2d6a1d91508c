"""The request for a hint does not hold a command up. The clock is simulated."""

import pytest

from minicloud.cli.checks.history_rules import WARNING_TIMEOUT_S
from tests.support.scripted_servers import PUT_DONE, document, late, problem, raw, silence
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.pages import page

OTHER = "127.0.0.1:9002"
STEPS_S = 0.1
"""Tolerance for the steps of the simulated clock."""

PUT = ("put", "k", "v", "--ttl", "1m", "--timeout", "3")
NO_VERSIONS = document({"versions": [], "forgotten": [], "revision": 3})

RESPONSES = {
    ("get", "k"): (problem(404, "not_found"), 3),
    ("delete", "k"): (document({"revision": 3, "deleted": False}), 0),
    ("history", "k"): (NO_VERSIONS, 3),
    ("history", "--by", "ann"): (NO_VERSIONS, 0),
    ("find", "text"): (page(), 3),
    ("locks", "-o", "table"): (document({"locks": [{"key": "k", "holder": "", "waiter_count": 0, "lease": 7}]}), 0),
}
"""For each command, a response that makes it ask for a hint, and its exit status."""


@pytest.mark.parametrize("command", RESPONSES, ids=" ".join)
def test_a_hint_gets_only_the_rest_of_the_timeout(by_hand, network, command):
    response, status = RESPONSES[command]
    network.serve(SERVER, late(network, 1.5, response), always=silence)
    network.pings[SERVER] = raw(204)
    assert by_hand(*command, "--timeout", "2").status == status
    assert network.clock.seconds() == pytest.approx(2, abs=STEPS_S)


def test_a_hint_does_not_use_all_of_a_long_timeout(by_hand, network):
    network.serve(SERVER, problem(404, "not_found"), always=silence)
    assert by_hand("get", "k", "--timeout", "1m").status == 3
    assert network.clock.seconds() <= WARNING_TIMEOUT_S + STEPS_S


def test_the_dry_run_for_an_undo_command_does_not_hold_a_move_up(by_hand, network):
    moved = document({"revision": 8, "written": 1, "deleted": 1, "plan": "p", "changes": []})
    network.serve(SERVER, always=lambda request: (silence if request.path == b"/undo" else moved)(request))
    assert by_hand("move", "a/", "b/", "--yes").status == 0
    assert f"POST {SERVER}/undo" in network.requests()
    assert network.clock.seconds() <= WARNING_TIMEOUT_S + STEPS_S


def test_the_check_before_a_put_counts_within_the_timeout(by_hand, network):
    network.serve(SERVER, late(network, 1.5, page()), always=silence)
    network.pings[SERVER] = raw(204)
    assert by_hand(*PUT).status == 6
    assert network.clock.seconds() == pytest.approx(3, abs=STEPS_S)


def test_a_put_does_not_skip_a_check_that_gets_no_response(by_hand, network):
    responses = {b"GET": silence, b"PUT": document(PUT_DONE)}
    network.serve(SERVER, always=lambda request: responses[request.method](request))
    assert by_hand(*PUT).status == 5
    assert not any(request.startswith("PUT") for request in network.requests())


def test_a_frozen_first_server_does_not_cost_the_put(by_hand, network):
    network.serve(SERVER, always=silence)
    network.serve(OTHER, page(), document(PUT_DONE))
    assert by_hand(*PUT, "--server", f"{SERVER},{OTHER}").status == 0
