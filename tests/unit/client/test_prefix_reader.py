"""Several prefixes are read at one revision, whatever happens between the requests."""

import gc
import json
from collections.abc import Callable
from itertools import count

import pytest

from minicloud.client import ClientError, Unavailable
from minicloud.client.services import prefix_reader
from minicloud.client.services.prefix_reader import MAX_ATTEMPTS, PrefixReader, PrefixState
from minicloud.common.limits import MAX_PAGE_ITEMS
from tests.support.scripted_servers import Network, document, problem, raw
from tests.support.world import RealWorld
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster

PREFIXES = ("a/", "b/")


@pytest.fixture
def world(network: Network, monkeypatch: pytest.MonkeyPatch) -> RealWorld:
    return simulated_cluster(network, monkeypatch)


def put(key: str, value: object, **more: object) -> dict:
    return {"put": {"key": key, "value": str(value), **more}}


def delete(key: str) -> dict:
    return {"delete": {"key": key}}


def write(network: Network, *operations: dict) -> int:
    return network.result(network.client(SERVER).txn(then=operations)).revision


def read_while_writing(network: Network, operations: Callable[[int], list[dict]]) -> PrefixState:
    """Read the prefixes. A transaction follows each page; ``operations`` gets its number, from 1."""
    client = network.client(SERVER)
    read_page = client.page
    numbers = count(1)

    async def page(*arguments, **options):
        found = await read_page(*arguments, **options)
        await client.txn(then=operations(next(numbers)))
        return found

    client.page = page
    return network.result(PrefixReader(client, PREFIXES).read())


def test_keys_that_never_stop_changing_are_read_at_one_revision(network: Network, world: RealWorld) -> None:
    first = write(network, put("a/x", 0), put("b/x", 0))
    state = read_while_writing(network, lambda number: [put("a/x", number), put("b/x", number)])
    assert state.values == {"a/": {"a/x": b"1"}, "b/": {"b/x": b"1"}}
    assert first < state.revision == state.written_at < world.revision()


def test_a_key_that_moves_between_the_prefixes_is_in_exactly_one(network: Network, world: RealWorld) -> None:
    """Each page would miss it, however often the prefixes were listed."""
    write(network, put("b/x", "moves"))
    moves = [[delete("a/x"), put("b/x", "moves")], [delete("b/x"), put("a/x", "moves")]]
    state = read_while_writing(network, lambda number: moves[number % 2])
    assert state.values == {"a/": {"a/x": b"moves"}, "b/": {}}


@pytest.mark.thorough
def test_the_pages_of_one_prefix_are_of_one_revision(network: Network, world: RealWorld) -> None:
    world.fill([f"b/middle/{number}" for number in range(MAX_PAGE_ITEMS)])
    state = read_while_writing(network, lambda number: [put("b/first", number), put("b/the last", number)])
    assert state.values["b/"]["b/first"] == state.values["b/"]["b/the last"] == b"2"
    assert len(state.values["b/"]) == MAX_PAGE_ITEMS + 2


def test_writes_to_other_keys_do_not_delay_a_read(network: Network, world: RealWorld) -> None:
    written_at = write(network, put("a/x", 0))
    began_s = network.clock.seconds()
    state = read_while_writing(network, lambda number: [put("other", number)])
    assert (state.values, state.written_at) == ({"a/": {"a/x": b"0"}, "b/": {}}, written_at)
    assert network.clock.seconds() - began_s < 1


@pytest.mark.thorough
def test_keys_that_expire_and_locks_are_left_out(network: Network, world: RealWorld) -> None:
    client = network.client(SERVER)
    lease = network.result(client.create_lease(60))
    network.result(client.put("a/leased", "", lease=lease))
    network.result(client.lock("a/lock", 60).acquire())
    session = json.loads(world.begin("PUT", "/v1/session/create").body)["ID"]
    assert world.begin("PUT", f"/v1/kv/a/held?acquire={session}", body=b"x").body.strip() == b"true"
    write(network, put("a/timed", 0, ttl=60), put("a/timed later", 0), put("a/stays", 0))
    state = read_while_writing(network, lambda number: [put("a/timed later", number, ttl=60)])
    assert state.values["a/"] == {"a/stays": b"0"}


def test_too_many_settings_are_refused(network: Network, world: RealWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prefix_reader, "MAX_PREFIX_BYTES", 20)
    write(network, put("a/1", "secret" * 2), put("a/2", "secret" * 2))
    with pytest.raises(ClientError, match="With 'a/2', the settings under 'a/' have more than"):
        network.result(PrefixReader(network.client(SERVER), PREFIXES).read())


def pages_at(*revisions: int) -> list:
    return [document({"items": [], "revision": revision, "next_cursor": None}) for revision in revisions]


CUT_OFF = {"by a restore": problem(410, "compacted"), "by its node": raw(200, b"retry: 1000\nid: 7\n\n")}


@pytest.mark.parametrize("how", CUT_OFF)
def test_a_read_begins_again_if_its_replay_is_cut_off(network: Network, how: str) -> None:
    network.serve(SERVER, *pages_at(7, 8), CUT_OFF[how], *pages_at(9, 9))
    assert network.result(PrefixReader(network.client(SERVER), PREFIXES).read()).revision == 9


@pytest.mark.parametrize("how", CUT_OFF)
def test_a_read_whose_replays_all_fail_returns_no_state(network: Network, how: str) -> None:
    network.serve(SERVER, *[*pages_at(7, 8), CUT_OFF[how]] * MAX_ATTEMPTS)
    with pytest.raises(Unavailable, match=SERVER):
        network.result(PrefixReader(network.client(SERVER), PREFIXES).read())


def waiting_for_change(network: Network):
    reader = PrefixReader(network.client(SERVER), PREFIXES)
    return network.start(reader.wait_for_change(network.result(reader.read()), quiet_s=1, longest_s=4))


@pytest.mark.thorough
def test_only_a_real_change_ends_the_wait(network: Network, world: RealWorld) -> None:
    write(network, put("a/x", 0))
    waiting = waiting_for_change(network)
    write(network, put("a/x", 0), put("b/heartbeat", 0, ttl=1), put("other", 0))
    network.pass_time(3)
    assert not waiting.called
    deleted_at = write(network, delete("a/x"))
    assert network.result(waiting, within_s=1.5) == deleted_at
    network.pass_time(0.5)
    assert world.node().watchers == 0


@pytest.mark.thorough
def test_the_wait_outlasts_a_burst_but_not_endless_changes(network: Network, world: RealWorld) -> None:
    waiting = waiting_for_change(network)
    began_s = network.clock.seconds()
    for number in range(20):
        write(network, put(f"{PREFIXES[number % 2]}x", number))
        network.pass_time(0.5)
        if waiting.called:
            break
    assert 4 <= network.clock.seconds() - began_s < 6


@pytest.mark.thorough
def test_a_lost_connection_ends_the_wait(network: Network, world: RealWorld) -> None:
    waiting = waiting_for_change(network)
    network.pass_time(0.5)
    del network.servers[SERVER]
    network.cut(SERVER)
    assert network.result(waiting, within_s=1.5) == 0


@pytest.mark.thorough
@pytest.mark.logs_failure(of=[ZeroDivisionError])
def test_an_unexpected_error_of_a_watch_ends_the_wait(network: Network, world: RealWorld, monkeypatch) -> None:
    waiting = waiting_for_change(network)
    monkeypatch.setattr(prefix_reader, "events_of", lambda batch: 1 / 0)
    write(network, put("a/x", 0))
    assert network.result(waiting, within_s=1.5) == 0
    gc.collect()  # Twisted logs the error now, instead of during a later test.
