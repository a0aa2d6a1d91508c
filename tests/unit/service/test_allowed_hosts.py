"""A node warns of items in ``allowed_hosts`` that match no request."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from minicloud.common.addresses import Address
from minicloud.config import Settings
from minicloud.service.assembly import warn_of_useless_hosts


def warnings_of(*hosts: str) -> list[str]:
    with capturedLogs() as events:
        warn_of_useless_hosts(Settings("node1", Address("127.0.0.1", 9001), allowed_hosts=hosts))
    return [formatEvent(event) for event in events]


@pytest.mark.parametrize(
    "item", ["https://a.com", "a.com/kv", "*.a.com", ".a.com", "*", "a.com b.com", "a.com;b.com", "bücher.example"]
)
def test_an_item_that_allows_nothing_is_named(item: str) -> None:
    (line,) = warnings_of("kv.example", item)
    assert line.startswith("allowed_hosts: ")
    assert item in line


def test_names_and_addresses_give_no_warning() -> None:
    assert warnings_of("kv", "kv.example.", "kv_1.a-b.example:9001", "10.0.0.1", "::1", "[::1]:9001") == []


def test_the_password_in_a_url_is_not_logged() -> None:
    (line,) = warnings_of("https://user:kq7@a.com")
    assert "kq7" not in line
