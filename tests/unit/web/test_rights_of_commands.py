"""Each check of ``web/rights.py`` by itself. In a route, a second check often hides a missing one."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from minicloud.common.json_lines import MAX_INT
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
    Forget,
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
from minicloud.kv.history.versions import UNATTRIBUTED, Attribution
from minicloud.kv.leases import Lease
from minicloud.kv.tokens import Token, Tokens
from minicloud.node.errors import TokenGone
from minicloud.node.writes.revocations import ByToken
from minicloud.web import rights
from minicloud.web.points_in_time import run_search
from minicloud.web.problems import Unconfirmed
from minicloud.web.writing.attributions import attribution_of, lock_attribution_of

OWNER = 5
APP = Token("app", bytes(32), create_revision=10, heir_of=OWNER, prefixes=("app/",), read_prefixes=("shared/",))
READER = replace(APP, read_only=True)
UNLIMITED = replace(APP, prefixes=(), read_prefixes=())
REVOKED = replace(APP, digest=b"of an earlier token with this name")

OWN_LEASE = Lease(20, ttl_ms=1000, ttl_revision=20, owner=OWNER, owner_name="app")
REVISION = 30
KEYS = ("app/k", "shared/k", "zoo/k")
ALLOWED = None


def store_with(lease=OWN_LEASE, keys=(), token=APP):
    tokens = Tokens()
    tokens.load(token)
    leases = SimpleNamespace(get={lease.id: lease}.get, keys_of={lease.id: keys}.get)
    return SimpleNamespace(tokens=tokens, leases=leases, revision=REVISION)


def request_of(token, **fields):
    usual = {"method": b"POST", "route": "/route", "headers": {}, "is_confirmed": False, "is_submitted": False}
    return SimpleNamespace(token=token, **usual | fields)


def right_missed_by(check, *arguments):
    try:
        check(*arguments)
    except Problem as problem:
        assert problem.status == 403
        return problem.extra["right"]
    return ALLOWED


def missing_right(token, command, store=None):
    store = SimpleNamespace(**vars(store or store_with()) | {"tokens": store_with(token=token or APP).tokens})
    return right_missed_by(rights.authorize, store, request_of(token), command)


def amid(allowed, part):
    """Put ``part`` where a check of only the first or the last part would miss it."""
    return (allowed, part, allowed)


def steps(verb, key, session=OWN_LEASE.id):
    return ConsulSteps(amid(Step("get", "app/a"), Step(verb, key, session=session)))


def writes_of(key):
    single = [Put(key, b""), Put(key, b"", lease=OWN_LEASE.id), Delete(key), Add(key, 1)]
    return [
        *single,
        *(Transaction(then=(each,)) for each in single),
        *(Transaction(then=(Get("app/a"),), otherwise=amid(Get("app/a"), each)) for each in single),
        *(steps(verb, key) for verb in ("set", "cas", "lock", "unlock", "delete", "delete-cas", "delete-tree")),
        ConsulSteps((Step("set", key),)),
        Acquire(key, b"", 1000, "ticket"),
        Leave(key, ("ticket",)),
        DeletePrefix(key),
        PutMany(((key, b"", 0),)),
        PutMany(amid(("app/a", b"", 0), (key, b"", 0))),
        Rewrite((Edit(key, 0, b"new"),)),
        Rewrite(amid(Edit("app/a", 0), Edit(key, 0))),
    ]


def reads_of(key):
    verbs = ("get", "get-or-empty", "get-tree", "check-index", "check-session", "check-not-exists")
    return [
        *(steps(verb, key) for verb in verbs),
        Transaction(conditions=(Condition(key),)),
        Transaction(conditions=amid(Condition("app/a"), Condition(key))),
        Transaction(then=(Get(key),)),
        Transaction(fence=Fence(key, 1)),
    ]


def uses_of(lease_id):
    put = Put("app/k", b"", lease=lease_id)
    locking = [steps(verb, "app/k", lease_id) for verb in ("lock", "unlock")]
    return [put, Transaction(then=(put,)), RenewLease(lease_id), RevokeLease(lease_id), *locking]


@pytest.mark.parametrize(("token", "writable"), [(APP, ["app/k"]), (READER, []), (UNLIMITED, KEYS)])
def test_every_write_needs_the_right_to_its_key(token, writable):
    for key in KEYS:
        expected = ALLOWED if key in writable else "write"
        assert right_missed_by(rights.writes_key, token, request_of(token, key=key)) == expected
        for command in writes_of(key):
            assert missing_right(token, command) == expected, command


@pytest.mark.parametrize(("token", "hidden"), [(APP, "zoo/k"), (READER, "zoo/k"), (UNLIMITED, None)])
def test_every_read_needs_the_right_to_its_key(token, hidden):
    for key in KEYS:
        expected = "read" if key == hidden else ALLOWED
        assert rights.reaches(token, key) == (key != hidden)
        assert right_missed_by(rights.reads_key, token, request_of(token, key=key)) == expected
        for command in reads_of(key):
            assert missing_right(token, command) == expected, command


@pytest.mark.parametrize(("key", "expected"), [("shared/k", ALLOWED), ("zoo/k", "read")])
def test_the_fence_or_the_guard_of_a_write_counts_as_a_read(key, expected):
    fenced = [replace(each, fence=Fence(key, 1)) for each in writes_of("app/k") if hasattr(each, "fence")]
    for command in (*fenced, Rewrite((), Guard(key, revision=1, keys=1))):
        assert missing_right(APP, command) == expected, command


def test_a_read_only_token_proposes_not_even_an_empty_write_or_a_lease():
    for command in (PutMany(()), Rewrite(()), GrantLease(1000), *uses_of(OWN_LEASE.id)):
        assert (missing_right(APP, command), missing_right(READER, command)) == (ALLOWED, "write"), command


def test_all_other_commands_are_for_the_administrator():
    for command in (CreateToken("new", bytes(32)), RevokeToken("app"), Forget("app/k")):
        assert (missing_right(None, command), missing_right(UNLIMITED, command)) == (ALLOWED, "admin"), command


def test_a_refusal_tells_the_client_its_rights():
    with pytest.raises(Problem, match="write all keys that begin with 'zoo/': it may write") as refusal:
        rights.authorize(store_with(), request_of(APP), DeletePrefix("zoo/"))
    assert refusal.value.extra == {
        "right": "write",
        "token_name": "app",
        "token_edited": False,
        "read_only": False,
        "prefixes": ("app/",),
        "read_prefixes": ("shared/",),
        "is_prefix": True,
    }


def test_an_allowed_write_is_proposed_as_it_is():
    for token in (APP, None):
        for command in writes_of("app/k"):
            assert rights.authorize(store_with(), request_of(token), command) == command


def test_the_administrator_reaches_every_key_and_lease():
    assert rights.reaches(None, "zoo/k") and rights.owns(None, OWN_LEASE)
    assert right_missed_by(rights.check_owner, None, OWN_LEASE) is ALLOWED


@pytest.mark.parametrize("owner", [0, OWNER + 1], ids=["the administrator", "another token"])
def test_a_lease_of_another_owner_cannot_be_used(owner):
    store = store_with(replace(OWN_LEASE, owner=owner))
    for command in uses_of(OWN_LEASE.id):
        assert missing_right(APP, command, store) == missing_right(UNLIMITED, command, store) == "lease", command
    assert missing_right(APP, steps("check-session", "app/k"), store) is ALLOWED


def test_a_missing_lease_is_refused_only_if_another_token_may_still_get_its_id():
    for command in uses_of(REVISION) + uses_of(MAX_INT):
        assert missing_right(APP, command) is ALLOWED
    for command in uses_of(REVISION + 1):
        with pytest.raises(Unconfirmed):
            rights.authorize(store_with(), request_of(APP), command)
        with pytest.raises(Problem, match=str(REVISION + 1)):
            rights.authorize(store_with(), request_of(APP, is_confirmed=True), command)


@pytest.mark.parametrize(
    ("lease", "expected"),
    [
        pytest.param(OWN_LEASE, ALLOWED, id="its own"),
        pytest.param(replace(OWN_LEASE, owner_name=""), ALLOWED, id="its own, from an older release"),
        pytest.param(replace(OWN_LEASE, owner_name="predecessor"), "write", id="another name"),
        pytest.param(replace(OWN_LEASE, id=APP.create_revision - 1), "write", id="older than the token"),
    ],
)
def test_revoking_an_inherited_lease_needs_the_right_to_all_its_keys(lease, expected):
    mixed = store_with(lease, amid("app/k", "shared/k"))
    assert missing_right(APP, RevokeLease(lease.id), mixed) == expected
    assert missing_right(replace(APP, read_prefixes=()), RevokeLease(lease.id), mixed) == expected
    assert missing_right(APP, RenewLease(lease.id), mixed) is ALLOWED
    assert missing_right(APP, RevokeLease(lease.id), store_with(lease, ["app/k"])) is ALLOWED


def test_a_new_lease_names_its_owner():
    grant = GrantLease(1000)
    assert rights.authorize(store_with(), request_of(APP), grant) == replace(grant, owner=OWNER)
    assert rights.new_lease(APP, grant) == replace(grant, owner_name="app", is_fenced=True)
    assert rights.new_lease(None, grant) == replace(grant, is_fenced=True)


def test_a_revoked_token_neither_proposes_nor_reads_again():
    with pytest.raises(TokenGone):
        rights.authorize(store_with(), request_of(REVOKED), Put("app/k", b""))
    with pytest.raises(TokenGone):
        rights.check_may_read_again(store_with(), request_of(REVOKED, is_submitted=True))
    for valid in (APP, None):
        rights.check_may_read_again(store_with(), request_of(valid, is_submitted=True))


def test_a_search_stops_at_the_step_after_the_revocation():
    store = store_with()
    store.restored_at = 0

    def search():
        store.tokens.apply(REVISION, RevokeToken(APP.name))
        yield
        pytest.fail("the search has gone on")

    async def run_steps(steps, _request):
        list(steps)

    server = SimpleNamespace(turns=SimpleNamespace(run_steps=run_steps))
    site = SimpleNamespace(node=SimpleNamespace(store=store), server=server)
    with pytest.raises(TokenGone):
        run_search(site, request_of(APP, is_submitted=True), search()).send(None)


@pytest.mark.parametrize("headers", [{}, {b"minicloud-note": b"why"}])
@pytest.mark.parametrize("is_for_lock", [False, True])
def test_an_attribution_carries_the_token_to_the_leader(headers, is_for_lock):
    site = SimpleNamespace(settings=SimpleNamespace(auth_token="set"))
    request = request_of(APP, headers=headers)
    attribution = lock_attribution_of(request) if is_for_lock else attribution_of(site, request)
    assert (type(attribution), attribution.token, request.is_submitted) == (ByToken, APP, True)


@pytest.mark.parametrize(("auth_token", "author"), [("set", "(admin)"), ("", "(anonymous)")])
def test_without_an_applications_token_the_attribution_has_only_an_author(auth_token, author):
    site = SimpleNamespace(settings=SimpleNamespace(auth_token=auth_token))
    assert attribution_of(site, request_of(None)) == Attribution(author)
    assert lock_attribution_of(request_of(None)) == UNATTRIBUTED
