"""``get`` of several keys that change between its requests."""

import json

import pytest

from minicloud.client.api.several_keys import KEYS_PER_CONNECTION, MAX_ATTEMPTS, MAX_REQUESTS_AT_ONCE
from minicloud.client.errors import Unavailable
from minicloud.client.session import Session
from minicloud.kv.commands import Delete, Put, PutMany
from tests.support.scripted_servers import document, found, problem, raw, silence
from tests.unit.cli.in_process import SERVER

pytestmark = pytest.mark.medium(but_first=1)


def both(number, ttl_ms=0):
    return PutMany(tuple((key, b"%d" % number, ttl_ms) for key in "ab"))


@pytest.fixture
def sent(world, monkeypatch):
    """The targets of the requests. Before the request with some number, ``sent.before[number]`` is applied."""

    class Sent(list):
        before: dict

    targets = Sent()
    targets.before = {}
    send = Session.send

    def send_after_write(session, request, *others):
        world.apply(*targets.before.get(len(targets), ()))
        targets.append(request.target)
        return send(session, request, *others)

    monkeypatch.setattr(Session, "send", send_after_write)
    return targets


@pytest.mark.parametrize("ttl_ms", [0, 600_000])
@pytest.mark.parametrize(("options", "printed"), [((), b"3\nx\n3\n"), (("--stale",), b"2\nx\n2\n")])
def test_keys_that_change_before_each_request_are_equal(cloudctl, world, sent, options, printed, ttl_ms):
    world.apply(Put("idle", b"x"))
    sent.before = {number: [both(number, ttl_ms)] for number in range(10)}
    assert cloudctl("get", "a", "idle", "b", *options).out == printed


def test_a_replayed_key_has_the_fields_of_any_other(cloudctl, sent):
    sent.before = {number: [both(number)] for number in range(10)}
    first, second = map(json.loads, cloudctl("get", "a", "b", "-o", "json").out.splitlines())
    assert [*(first | {"key": "b"}).items()] == [*second.items()]


@pytest.mark.parametrize(
    ("before", "status", "printed"),
    [
        ({2: [both(1)]}, 0, b"1\n1\n"),
        ({2: [Put("b", b"1")], 3: [Put("a", b"2")]}, 0, b"0\n1\n"),
        ({2: [Delete("a"), both(1)], 3: [both(2)]}, 0, b"1\n1\n"),
        ({2: [Delete("a"), Put("b", b"1")]}, 3, b""),
        ({2: [Delete("a"), Put("b", b"1")], 3: [both(2)]}, 3, b""),
    ],
    ids=["once", "only later", "created again", "deleted", "missing at that revision"],
)
def test_the_first_key_is_shown_as_it_was_when_the_last_one_changed(cloudctl, world, sent, before, status, printed):
    world.apply(both(0))
    sent.before = before
    done = cloudctl("get", "a", "b")
    assert (done.status, done.out, "'a' is missing" in done.err) == (status, printed, status == 3)


def test_keys_that_stay_are_read_once_although_others_change(cloudctl, world, sent):
    world.apply(Put("a", b"1"), Put("b", b"2"), Put("c", b"3"))
    sent.before = {number: [Put("other", b"")] for number in range(10)}
    assert cloudctl("get", "a").out == b"1"
    assert cloudctl("get", "a", "b", "c", "a").out == b"1\n2\n3\n1\n"
    assert sent == ["/kv/a", "/raft/status", "/kv/a", "/kv/b", "/kv/c"]


def many_keys(count):
    return [f"k{number}" for number in range(count)]


def all_of(keys, value):
    return PutMany(tuple((key, value, 0) for key in keys))


@pytest.mark.parametrize("options", [(), ("--stale",)])
def test_an_old_value_that_arrives_after_newer_ones_is_read_again(cloudctl, world, monkeypatch, options):
    keys = many_keys(2 * KEYS_PER_CONNECTION)
    world.apply(all_of(keys, b"old"))
    send = Session.send
    arrived = []

    async def send_and_delay(session, request, *others):
        response = await send(session, request, *others)
        if request.target.partition("?")[0] == "/kv/k1" and response.body == b"old":
            world.apply(all_of(keys, b"new"))
            await session.transport.pause(1)
        arrived.append(response.body)
        return response

    monkeypatch.setattr(Session, "send", send_and_delay)
    assert cloudctl("get", *keys, *options).out == b"new\n" * len(keys)
    assert b"old" in arrived[arrived.index(b"new") :]


@pytest.mark.parametrize(
    ("count", "expected"), [(KEYS_PER_CONNECTION, 1), (KEYS_PER_CONNECTION + 1, 2), (100, MAX_REQUESTS_AT_ONCE)]
)
def test_many_keys_are_read_several_at_a_time_and_keep_their_order(cloudctl, world, monkeypatch, count, expected):
    keys = many_keys(count)
    world.apply(*(Put(key, key.encode()) for key in keys))
    send = Session.send
    under_way, counts = set(), []

    async def send_slowly(session, request, *others):
        under_way.add(request.target)
        counts.append(len(under_way))
        await session.transport.pause(0.01 if request.target == "/kv/k1" else 0.001)
        under_way.remove(request.target)
        return await send(session, request, *others)

    monkeypatch.setattr(Session, "send", send_slowly)
    assert (cloudctl("get", *keys).out.decode().split(), max(counts)) == (keys, expected)


def test_a_read_that_fails_beside_others_is_repeated_alone(cloudctl, world, monkeypatch):
    keys = many_keys(3 * KEYS_PER_CONNECTION)
    world.apply(*(Put(key, key.encode()) for key in keys))
    send = Session.send
    under_way, failed = set(), []

    async def send_through_narrow_link(session, request, *others):
        under_way.add(request.target)
        await session.transport.pause(0.001)
        is_alone = len(under_way) == 1
        under_way.remove(request.target)
        if not is_alone:
            failed.append(request.target)
            raise Unavailable("no complete response")
        return await send(session, request, *others)

    monkeypatch.setattr(Session, "send", send_through_narrow_link)
    assert cloudctl("get", *keys).out.decode().split() == keys
    assert failed


def test_the_error_is_that_of_the_first_key_that_is_refused(network, cloudctl):
    def refuse(request):
        return problem(403, "forbidden", f"not {request.path.decode()}.")(request)

    network.serve(SERVER, document({"revision": 5}), found(b"1", 4), always=refuse)
    done = cloudctl("get", *many_keys(100))
    assert (done.out, "not /kv/k1." in done.err) == (b"", True)


def test_many_keys_wait_for_a_quorum_only_once(network, cloudctl):
    network.serve(SERVER, document({"revision": 5}), always=silence)
    assert cloudctl("get", *many_keys(100), "--timeout", "5s").status == 5
    assert network.clock.seconds() < 6


def test_stale_reads_of_one_revision_need_no_other_request(network, cloudctl):
    network.serve(SERVER, answer_of("a", b"1", 4), answer_of("a", b"1", 4))
    assert cloudctl("get", "a", "b", "--stale").out == b"1\n1\n"
    assert len(network.seen) == 2


def test_many_keys_that_change_before_each_request_are_equal(cloudctl, sent):
    keys = many_keys(3 * KEYS_PER_CONNECTION)
    sent.before = {number: [all_of(keys, b"%d" % number)] for number in range(4 * len(keys))}
    values = cloudctl("get", *keys).out.split()
    assert (len(values), len(set(values))) == (len(keys), 1)
    assert any(target.startswith("/kv/k0?min_revision") for target in sent)


def answer_of(node, value, revision):
    return raw(200, value, etag=f'"{revision}"', minicloud_node=node, minicloud_last_contact_ms="0")


@pytest.mark.parametrize("lagging_node", ["other", "first"], ids=["another node", "the same node after a restart"])
@pytest.mark.parametrize("old_key", ["a", "b"])
def test_a_stale_read_may_lag_behind_the_other_one(network, cloudctl, lagging_node, old_key):
    old, new = answer_of(lagging_node, b"old", 4), answer_of("first", b"new", 8)
    network.serve(SERVER, *(old if key == old_key else new for key in "ab"), new)
    assert cloudctl("get", "a", "b", "--stale").out == b"new\nnew\n"
    assert network.seen[-1].uri.startswith(f"/kv/{old_key}?min_revision=8&")


@pytest.mark.parametrize("earlier_b", [found(b"old", 4), problem(404, "key_not_found"), problem(410, "not_kept")])
def test_an_age_means_one_moment_for_all_keys(network, cloudctl, earlier_b):
    network.serve(SERVER, found(b"old", 4), found(b"new", 8), earlier_b, found(b"newer", 9), found(b"new", 8))
    assert cloudctl("get", "a", "b", "--at", "10m").out == b"new\nnew\n"
    assert [each.uri.partition("&")[0] for each in network.seen[3:]] == ["/kv/a?at=10m", "/kv/a?at=8"]


def test_an_age_needs_no_second_reads_if_the_newest_key_is_older(network, cloudctl):
    network.serve(SERVER, found(b"1", 4), found(b"2", 5), found(b"3", 8), found(b"3", 8))
    assert cloudctl("get", "a", "b", "c", "--at", "10m", "--timeout", "5s").out == b"1\n2\n3\n"
    assert network.seen[-1].uri.startswith("/kv/c?at=605")


@pytest.mark.parametrize("status", [200, 302, 307, 401, 403, 404, 408, 502, 503])
def test_a_proxy_may_hide_the_status(network, cloudctl, status):
    network.serve(SERVER, raw(status, b"<html>No backend."), found(b"1", 4), found(b"2", 8), found(b"1", 4))
    assert cloudctl("get", "a", "b").out == b"1\n2\n"


def test_if_each_replay_is_cut_off_nothing_is_printed(network, cloudctl):
    attempt = [document({"revision": 5}), found(b"1", 4), found(b"2", 8), found(b"3", 9), problem(410, "compacted")]
    network.serve(SERVER, *attempt * MAX_ATTEMPTS)
    done = cloudctl("get", "a", "b")
    assert (done.status, done.out, "at one revision" in done.err) == (1, b"", True)
