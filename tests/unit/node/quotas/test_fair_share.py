"""Counting what a token has asked for. ``web/routes/test_owners.py`` checks the shares themselves."""

from types import SimpleNamespace

import pytest

from minicloud.kv.commands import GrantLease
from minicloud.kv.store import Store
from minicloud.node.errors import NotLeader, ProposalUnresolved, ShareTaken
from minicloud.node.quotas.fair_share import FairShare
from minicloud.node.quotas.store_limit import StoreLimit

LEASE = GrantLease(0, owner=1)


@pytest.mark.parametrize("error", [NotLeader(None), ProposalUnresolved()], ids=["not proposed", "unresolved"])
def test_a_proposal_that_fails_gives_its_share_back(monkeypatch, error):
    monkeypatch.setattr("minicloud.kv.leases.MAX_LEASES", 10)
    store, outcomes = Store(), []
    share = FairShare(lambda: store, SimpleNamespace(smallest=lambda: StoreLimit(0, "")))
    for _ in range(2):
        *admitted, refused = (share.admit(LEASE, outcomes.append) for _ in range(10))
        assert all(map(callable, admitted))
        assert isinstance(refused, ShareTaken)
        for on_outcome in admitted:
            on_outcome(error)
    assert outcomes == [error] * 18
