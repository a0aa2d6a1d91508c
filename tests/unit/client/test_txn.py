"""The JSON document of a transaction."""

import pytest

from minicloud.client.txn import document


@pytest.mark.parametrize(
    ("condition", "sent"),
    [
        ({"revision": 0}, {"exists": False}),
        ({"revision": 0, "create_revision": 0}, {"exists": False}),
        ({"revision": 7, "create_revision": 0}, {"revision": 7, "exists": False}),
        ({"revision": 0, "exists": True}, {"revision": 0, "exists": True}),
    ],
    ids=str,
)
def test_revision_zero_is_sent_as_a_condition_that_0_19_knows(condition, sent):
    assert document([{"key": "k", **condition}], [], [])["if"] == [{"key": "k", **sent}]
