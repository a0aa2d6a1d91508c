"""A token changes only the keys under its prefixes, and only its own leases.

Most requests are checked twice: by their route, and by ``authorize``. Over HTTP, one check hides a
fault in the other, so these tests call each check directly.
"""

import pytest

from minicloud.http.problems import Problem
from minicloud.kv.commands import (
    Acquire,
    Add,
    Condition,
    ConsulSteps,
    CreateToken,
    Delete,
    DeletePrefix,
    Edit,
    Fence,
    Get,
    GrantLease,
    Guard,
    Leave,
    Put,
    PutMany,
    RenewLease,
    RevokeLease,
    RevokeToken,
    Rewrite,
    Step,
    Transaction,
)
from minicloud.kv.store import Store
from minicloud.web import rights
from minicloud.web.problems import Unconfirmed
from minicloud.web.request import KvRequest
from tests.unit.kv.stores import store_of

FOREIGN_LEASE = 1


@pytest.fixture
def store() -> Store:
    return store_of(
        GrantLease(1000),
        CreateToken("app", b"app", prefixes=("app/",), read_prefixes=("shared/",)),
        CreateToken("reader", b"reader", prefixes=("app/",), read_only=True),
    )


def apply(store, command):
    store.apply(store.applied_index + 1, command)


def request_of(store, token_name, key=""):
    return KvRequest(b"POST", b"/", {}, False, token=store.tokens.get(token_name), key=key)


def lacks(right):
    return pytest.raises(Problem, check=lambda problem: problem.extra["right"] == right)


def writes_of(key):
    return [
        Put(key, b""),
        Delete(key),
        Add(key, 1),
        Acquire(key, b"", 1000, "ticket"),
        Leave(key, ("ticket",)),
        DeletePrefix(key),
        PutMany((("app/first", b"", 0), (key, b"", 0))),
        Rewrite((Edit(key, 0),)),
        Transaction(then=(Put(key, b""),)),
        Transaction(otherwise=(Delete(key),)),
        ConsulSteps((Step("set", key),)),
    ]


def reads_of(key):
    return [
        Put("app/k", b"", fence=Fence(key, 1)),
        Rewrite((), guard=Guard(key, 1, 0)),
        Transaction(conditions=(Condition(key, exists=True),)),
        Transaction(then=(Get(key),)),
        ConsulSteps((Step("get", key),)),
    ]


def test_a_token_may_use_its_own_keys(store):
    for command in writes_of("app/k") + reads_of("shared/k"):
        assert rights.authorize(store, request_of(store, "app"), command) == command


@pytest.mark.parametrize("command", writes_of("shared/k"))
def test_a_token_does_not_write_what_it_may_only_read(store, command):
    with lacks("write"):
        rights.authorize(store, request_of(store, "app"), command)


@pytest.mark.parametrize("command", reads_of("other/k"))
def test_a_command_reveals_nothing_about_other_keys(store, command):
    with lacks("read"):
        rights.authorize(store, request_of(store, "app"), command)


@pytest.mark.parametrize("command", [Put("app/k", b""), GrantLease(1000), PutMany(()), Rewrite(())])
def test_a_read_only_token_writes_nothing(store, command):
    with lacks("write"):
        rights.authorize(store, request_of(store, "reader"), command)


@pytest.mark.parametrize(("token_name", "key"), [("app", "shared/k"), ("reader", "app/k")])
def test_a_route_refuses_to_write_a_key_that_the_token_may_only_read(store, token_name, key):
    request = request_of(store, token_name, key)
    with lacks("write"):
        rights.writes_key(request.token, request)


def test_a_token_that_is_revoked_during_its_request_writes_nothing(store):
    request = request_of(store, "app")
    apply(store, RevokeToken("app"))
    with pytest.raises(Problem, match="revoked"):
        rights.authorize(store, request, Put("app/k", b""))


@pytest.mark.parametrize(
    "command",
    [
        Put("app/k", b"", lease=FOREIGN_LEASE),
        RenewLease(FOREIGN_LEASE),
        RevokeLease(FOREIGN_LEASE),
        ConsulSteps((Step("lock", "app/k", session=FOREIGN_LEASE),)),
        ConsulSteps((Step("unlock", "app/k", session=FOREIGN_LEASE),)),
    ],
)
def test_a_token_does_not_use_the_lease_of_another(store, command):
    with lacks("lease"):
        rights.authorize(store, request_of(store, "app"), command)


def test_a_token_does_not_use_the_id_that_the_next_lease_may_get(store):
    with pytest.raises(Unconfirmed):
        rights.authorize(store, request_of(store, "app"), RevokeLease(store.revision + 1))


def grant_with_keys(store, token_name, *keys):
    """Grant a lease to a token, attach keys to the lease, and return its id."""
    request = request_of(store, token_name)
    apply(store, rights.authorize(store, request, rights.new_lease(request.token, GrantLease(1000))))
    lease_id = store.revision
    for key in keys:
        apply(store, Put(key, b"", lease=lease_id))
    return lease_id


def narrower_heir(store, name):
    owner_id = store.tokens.get("app").owner_id
    return CreateToken(name, b"heir", prefixes=("app/a",), read_prefixes=("app/b",), heir_of=owner_id)


def test_an_heir_does_not_delete_other_keys_through_a_later_lease_of_its_predecessor(store):
    apply(store, narrower_heir(store, "heir"))
    lease_id = grant_with_keys(store, "app", "app/a", "app/b")
    with lacks("write"):
        rights.authorize(store, request_of(store, "heir"), RevokeLease(lease_id))


def test_an_heir_with_the_same_name_does_not_delete_other_keys_through_an_earlier_lease(store):
    lease_id = grant_with_keys(store, "app", "app/a", "app/b")
    heir = narrower_heir(store, "app")
    apply(store, RevokeToken("app"))
    apply(store, heir)
    with lacks("write"):
        rights.authorize(store, request_of(store, "app"), RevokeLease(lease_id))
