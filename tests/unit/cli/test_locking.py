"""``cloudctl lock`` until its program starts."""

import sys

import pytest

from minicloud.cli import locking
from minicloud.client.locks import LockState
from tests.support.scripted_servers import NO_LEADER, Network, document, problem, silence
from tests.unit.cli.in_process import SERVER, Cloudctl

PROGRAM = ("--", sys.executable)
ACQUIRED = document({"key": "k", "fence": "k:7", "create_revision": 7, "revision": 7})
LEFT = document({"key": "k", "revision": 8, "deleted": True})


@pytest.fixture(autouse=True)
def _no_program(monkeypatch: pytest.MonkeyPatch) -> None:
    def run(lock: LockState, program: list[str]) -> int:
        return int(lock.fence.removeprefix("k:"))

    monkeypatch.setattr(locking, "_run", run)


def test_it_waits_through_an_outage_that_began_before_it(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, always=lambda request: (NO_LEADER if network.clock.seconds() < 3 else ACQUIRED)(request))
    assert cloudctl("lock", "k", "--timeout", "0.5s", "--wait", "0s", *PROGRAM).status not in (0, 7)
    done = cloudctl("lock", "k", "--timeout", "0.5s", *PROGRAM)
    assert (done.status, done.err) == (7, "Waiting for k: the cluster does not respond.\n")


def test_it_does_not_wait_for_servers_that_cannot_be_reached(cloudctl: Cloudctl) -> None:
    done = cloudctl("lock", "k", *PROGRAM)
    assert done.status not in (0, 7) and "Waiting" not in done.err


def test_an_interrupted_waiter_gives_up_its_ticket(network: Network, cloudctl: Cloudctl) -> None:
    """The lock may have come just then. It would have no owner for a whole ttl."""
    taken, queued = problem(409, "lock_taken"), problem(409, "lock_taken", queued=True)
    network.serve(SERVER, taken, queued, silence, LEFT)
    assert cloudctl("lock", "k", *PROGRAM, interrupted_after_s=0.1).status == 130
    assert network.requests()[-1] == f"DELETE {SERVER}/locks/k"


@pytest.mark.parametrize("wait_s", [1, 5, 8])
def test_an_outage_does_not_prolong_the_wait(network: Network, cloudctl: Cloudctl, wait_s: int) -> None:
    network.serve(SERVER, always=NO_LEADER)
    assert cloudctl("lock", "k", "--wait", f"{wait_s}s", *PROGRAM).status not in (0, 7)
    assert wait_s <= network.clock.seconds() < wait_s + 7
