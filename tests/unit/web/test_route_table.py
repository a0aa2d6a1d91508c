"""The table of the largest requests has every route. The benchmark runs it."""

from collections import Counter
from types import SimpleNamespace

import pytest

from minicloud.web.forwarding.batches import decode_batch
from minicloud.web.limits import MAX_BATCH_BYTES, MAX_BATCH_WRITES
from tests.bench.route_table import TABLE, Ask, batch
from tests.bench.routes import CLOSED, Measurement, faults_of


def test_every_route_of_both_apis_has_its_largest_request_in_the_table(scripted):
    site = scripted.servers[scripted.id_of("leader")].application
    served = {
        f"{declared.method} {route.template}"
        for table in (site._routes, site.dialect.routes)
        for route in table.routes
        for _endpoint, declared in route.endpoints.values()
    }
    assert "PUT /kv/{key}" in served and "PUT /v1/txn" in served
    assert {row.route for row in TABLE} == served, "add the route to tests/bench/route_table.py"


def test_the_largest_batch_is_within_the_limits_of_its_route():
    stage = SimpleNamespace(authorization=b"Bearer token", member_proof="proof")
    largest = batch(stage, MAX_BATCH_WRITES).body
    assert all(write.fits_batch() for write in decode_batch(largest).writes)
    # One more write must be refused for the count, not for the size.
    assert len(batch(stage, MAX_BATCH_WRITES + 1).body) <= MAX_BATCH_BYTES


@pytest.mark.parametrize(
    ("statuses", "peak_mib", "has_elected", "expected"),
    [
        ({200: 1}, 100, False, []),
        ({200: 1, 409: 7, 503: 90, CLOSED: 2}, 100, False, []),
        ({503: 1}, 100, False, ["statuses 503: 1"]),
        ({200: 99, 500: 1}, 100, False, ["statuses 200: 99, 500: 1"]),
        ({200: 100}, 513, True, ["an election", "513 MiB of memory"]),
    ],
)
def test_the_benchmark_reports_wrong_responses_elections_and_memory(statuses, peak_mib, has_elected, expected):
    measured = Measurement(20.0, peak_mib * 2**20, Counter(statuses), has_elected)
    assert faults_of(measured, Ask("/")) == expected
