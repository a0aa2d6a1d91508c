"""``--timeout``: when a command gives up, and the timeout that the node gets. The clock is simulated."""

import re
from typing import Any

import pytest

from minicloud.client.routing.timeouts import RESPONSE_MARGIN_S
from minicloud.common.durations import DEFAULT_TIMEOUT_S
from tests.support.scripted_servers import (
    NO_LEADER,
    Network,
    Responder,
    document,
    found,
    late,
    member,
    members,
    raw,
    silence,
)
from tests.unit.cli.in_process import SERVER, Cloudctl
from tests.unit.cli.pages import page

TIMEOUT_S = 3.0
STEPS_S = 0.1
"""Tolerance for the steps of the simulated clock."""

PLACES = {
    "before the command": lambda command: ("--timeout", f"{TIMEOUT_S:g}", *command),
    "after the command": lambda command: (*command, "--timeout", f"{TIMEOUT_S:g}"),
    "with =": lambda command: (command[0], f"--timeout={TIMEOUT_S:g}", *command[1:]),
    "the last one counts": lambda command: ("--timeout", "9", *command, "--timeout", f"{TIMEOUT_S:g}"),
}

READS = [("get", "k"), ("get", "k", "--stale"), ("list",), ("list", "a", "--values"), ("members",), ("status",)]
WRITES = [
    ("put", "k", "v"),
    ("delete", "k"),
    ("join", "node4", "127.0.0.1:9014"),
    ("remove", "node4"),
    ("transfer",),
    ("transfer", "node2"),
]


def timed(network: Network, cloudctl: Cloudctl, *arguments: str) -> tuple[int, float]:
    """Return the exit status of a command, and its duration in seconds."""
    began_s = network.clock.seconds()
    done = cloudctl(*arguments)
    return done.status, network.clock.seconds() - began_s


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("command", READS, ids=" ".join)
def test_a_read_from_a_silent_server_times_out(
    network: Network, cloudctl: Cloudctl, command: tuple[str, ...], place: str
) -> None:
    network.serve(SERVER, always=silence)
    status, took_s = timed(network, cloudctl, *PLACES[place](command))
    assert (status, took_s) == (5, pytest.approx(TIMEOUT_S, abs=STEPS_S))


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("command", WRITES, ids=" ".join)
def test_a_write_to_a_silent_server_times_out_with_an_unknown_outcome(
    network: Network, cloudctl: Cloudctl, command: tuple[str, ...], place: str
) -> None:
    network.serve(SERVER, always=silence)
    network.pings[SERVER] = raw(204)  # Otherwise, a change of members is never sent.
    status, took_s = timed(network, cloudctl, *PLACES[place](command))
    assert (status, took_s) == (6, pytest.approx(TIMEOUT_S, abs=STEPS_S))


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("command", [*READS[:4], *WRITES], ids=" ".join)
def test_without_a_leader_a_command_retries_until_the_timeout(
    network: Network, cloudctl: Cloudctl, command: tuple[str, ...], place: str
) -> None:
    network.serve(SERVER, always=NO_LEADER)
    status, took_s = timed(network, cloudctl, *PLACES[place](command))
    assert status == 5
    # The command ends when the next pause, a second at most, would be longer than the remaining time.
    assert TIMEOUT_S - 1.0 - STEPS_S <= took_s <= TIMEOUT_S + STEPS_S


def test_without_the_option_the_default_timeout_applies(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, always=silence)
    assert timed(network, cloudctl, "get", "k")[1] == pytest.approx(DEFAULT_TIMEOUT_S, abs=STEPS_S)


RESPONSES: dict[tuple[str, ...], Responder] = {
    ("get", "k"): found(b"v", 3),
    ("list",): page(),
    ("put", "k", "v"): document({"revision": 3, "created": True}),
    ("delete", "k"): document({"revision": 3, "deleted": True}),
    ("join", "node4", "127.0.0.1:9014"): raw(204),
    ("remove", "node4"): raw(204),
    ("transfer",): raw(204),
}


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("command", RESPONSES, ids=" ".join)
def test_the_node_times_out_a_little_earlier(
    network: Network, cloudctl: Cloudctl, command: tuple[str, ...], place: str
) -> None:
    network.serve(SERVER, RESPONSES[command], always=raw(404))
    assert cloudctl(*PLACES[place](command)).status == 0
    assert node_timeouts_ms(network) == [round((TIMEOUT_S - RESPONSE_MARGIN_S) * 1000)]


def test_the_timeout_applies_to_each_page_of_a_listing(network: Network, cloudctl: Cloudctl) -> None:
    def reply(request: Any) -> Any:
        return (page() if b"cursor" in request.args else page(then="1"))(request)

    network.serve(SERVER, always=late(network, TIMEOUT_S * 0.9, reply))
    status, took_s = timed(network, cloudctl, "list", "--timeout", f"{TIMEOUT_S:g}")
    assert (status, took_s) == (0, pytest.approx(2 * 0.9 * TIMEOUT_S, abs=STEPS_S))
    assert node_timeouts_ms(network).count(round((TIMEOUT_S - RESPONSE_MARGIN_S) * 1000)) == 2


def test_a_silent_member_does_not_delay_status_beyond_the_timeout(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(
        SERVER, members(member("node1", SERVER), member("node2", "127.0.0.1:9002")), document({"node_id": "node1"})
    )
    network.serve("127.0.0.1:9002", always=silence)
    status, took_s = timed(network, cloudctl, "status", "--timeout", "1")
    assert (status, took_s) == (0, pytest.approx(1.0, abs=STEPS_S))


def node_timeouts_ms(network: Network) -> list[int]:
    """Return the timeouts in the requests, in milliseconds."""
    return [int(text) for seen in network.seen for text in re.findall(r"[?&]timeout=(\d+)ms", seen.uri)]
