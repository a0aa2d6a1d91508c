"""Reads that wait for a revision."""

from types import SimpleNamespace

import pytest
from twisted.internet.defer import CancelledError

from minicloud.node.errors import ReadTimeout
from minicloud.node.gate import Gate
from minicloud.node.reads import MAX_COMPLETED, Reads


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def reads(clock):
    return Reads(Gate(None, None), clock, 1.0, 1)


def outcome(deferred):
    found = []
    deferred.addBoth(found.append)
    return found


def test_a_read_waits_until_its_revision_is_applied(reads):
    first, again, later = (outcome(reads.wait_applied(index, 1, 5.0)) for index in (3, 3, 4))
    assert outcome(reads.wait_applied(1, 1, 5.0)) == [None]
    reads.complete_up_to(2)
    assert not first and not again
    reads.complete_up_to(3)
    assert first == again == [None] and not later
    reads.complete_up_to(9)
    assert later == [None]


def test_thousands_of_reads_complete_a_few_hundred_at_a_time(reads):
    waiting = [outcome(reads.wait_applied(3, 1, 5.0)) for _ in range(2 * MAX_COMPLETED + 1)]
    assert reads.complete_up_to(3)
    assert waiting.count([None]) == MAX_COMPLETED
    assert reads.complete_up_to(3)
    assert not reads.complete_up_to(3)
    assert waiting.count([None]) == len(waiting)


def test_a_read_that_times_out_reports_the_missing_revision(clock, reads):
    late, patient = outcome(reads.wait_applied(3, 1, 1.0)), outcome(reads.wait_applied(3, 1, 5.0))
    clock.now = 1.0
    reads.fail_overdue()
    assert late[0].check(ReadTimeout)
    assert "Revision 3" in str(late[0].value)
    reads.complete_up_to(3)
    assert patient == [None]


def test_timed_out_reads_need_no_memory_although_nothing_is_applied(clock, reads):
    patient = outcome(reads.wait_applied(50, 0, 500.0))
    for index in range(100, 200):
        late = outcome(reads.wait_applied(index, 0, 1.0))
        clock.now += 1.0
        reads.fail_overdue()
        assert late[0].check(ReadTimeout)
    assert list(reads._confirmed) == [50]
    assert len(reads._heap) <= 2
    reads.complete_up_to(1000)
    assert patient == [None]
    assert not reads._confirmed and not reads._heap


def test_after_a_timeout_another_read_can_wait_for_the_same_revision(clock, reads):
    patient = outcome(reads.wait_applied(7, 0, 50.0))
    outcome(reads.wait_applied(5, 0, 1.0))
    clock.now = 1.0
    reads.fail_overdue()
    again = outcome(reads.wait_applied(5, 0, 5.0))
    reads.complete_up_to(5)
    assert again == [None] and not patient
    reads.complete_up_to(7)
    assert patient == [None]


class LeaderRaft:
    leader_id = "n1"

    def read_index(self, request_id):
        self.request_id = request_id
        return True


def test_a_confirmed_read_that_times_out_needs_no_memory(clock):
    raft = LeaderRaft()
    reads = Reads(Gate(raft, None), clock, 1.0, 1)
    late = []
    reads.add(1.0, late.append)
    reads.request_confirmation()
    reads.confirmed(raft.request_id, 7)
    clock.now = 1.0
    reads.fail_overdue()
    assert isinstance(late[0], ReadTimeout)
    assert not reads._confirmed and not reads._heap


def test_waiting_reads_end_when_the_node_stops(reads):
    waiting = outcome(reads.wait_applied(5, 0, 1.0))
    reads.stop()
    assert waiting


def test_a_cancelled_read_needs_no_memory(clock):
    reads = Reads(Gate(SimpleNamespace(leader_id=None), None), clock, 1.0, 1)
    errors = []
    reads.add(300.0, errors.append).cancel()
    reads.wait_applied(1_000_000, 5, 300.0).addErrback(lambda failure: errors.append(failure.value)).cancel()
    assert [type(error) for error in errors] == [CancelledError, CancelledError]
    assert (reads._new, reads._confirmed) == ({}, {})
