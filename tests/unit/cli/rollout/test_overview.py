"""The result of a service follows from its records. The dashboard is tested with the same examples."""

import pytest
from attrs import evolve

from minicloud.cli.rollout.overview import services_in
from minicloud.client import Item
from tests.unit.cli.rollout.examples import examples, items_in

EXAMPLES = examples("overviews")


def items_of(what):
    return items_in(EXAMPLES[what])


@pytest.mark.parametrize("what", EXAMPLES)
def test_the_examples(what):
    found = [
        {
            "name": service.name,
            "result": service.result,
            "needs_attention": service.needs_attention,
            "states": [instance.state for instance in service.instances],
        }
        | (
            {"possibly_outdated": [instance.name for instance in service.possibly_outdated]}
            if service.possibly_outdated
            else {}
        )
        | ({"crash": [service.crash.instance, service.crash.first_revision]} if service.crash else {})
        | ({"lapsed": service.lapsed_message} if service.lapsed_message else {})
        for service in services_in(items_of(what))
    ]
    assert found == EXAMPLES[what]["services"]


@pytest.mark.parametrize(("what", "result"), [("all instances are current", "done"), ("one failure decides", "failed")])
def test_a_wait_believes_no_check_from_before_its_start(what, result):
    assert services_in(items_of(what), checked_since=50)[0].result == result
    assert services_in(items_of(what), checked_since=51)[0].result == "pending"


@pytest.mark.parametrize(("expected", "result"), [(1, "done"), (2, "pending")])
def test_only_current_instances_meet_an_expected_number(expected, result):
    (service,) = services_in(items_of("a stopped instance does not count"))
    assert evolve(service, expected=expected).result == result


@pytest.mark.parametrize("value", [b"", b"\xff", b'{"x":' + b"[" * 100_000], ids=["empty", "no UTF-8", "deeply nested"])
def test_any_bytes_are_an_unknown_instance(value):
    (service,) = services_in([Item("rollout/shop/lock/instances/a", value, 1, 1, 1, len(value), 50)])
    assert [instance.state for instance in service.instances] == ["unknown"]
