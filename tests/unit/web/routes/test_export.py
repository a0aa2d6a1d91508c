"""Exports: GET /kv with Accept: application/x-ndjson."""

import pytest

from minicloud.kv.commands import Delete, Put
from minicloud.kv.ordered import MAX_BLOCK_KEYS
from minicloud.web.limits import MAX_EXPORTS
from tests.support.download import NDJSON, Download

MANY = [f"many/{number:05}" for number in range(3 * MAX_BLOCK_KEYS)]


def test_each_line_equals_the_json_of_its_key(world, node):
    world.put("text", "значение\n".encode())
    world.put("bytes", b"\xff\x00")
    lines = Download(world, node=node).finish()
    assert lines == [world.ask("GET", f"/kv/{key}?format=json").json for key in ("bytes", "text")]


def test_an_export_has_all_matching_keys_in_order(world, node):
    world.fill([*MANY, "m", "manz", "z"])
    assert Download(world, node=node).keys() == ["m", *MANY, "manz", "z"]
    assert Download(world, "?prefix=many/", node).keys() == MANY
    assert Download(world, f"?prefix=many/&start={MANY[1000]}", node).keys() == MANY[1000:]
    assert Download(world, "?contains=99", node).keys() == [key for key in MANY if "99" in key]
    assert Download(world, "?prefix=none/", node).keys() == []


def test_keys_only_omits_the_values(world):
    world.put("a", b"12345")
    (line,) = Download(world, "?keys_only").finish()
    assert (line["size_bytes"], "value" in line) == (5, False)


@pytest.mark.thorough
def test_later_writes_do_not_change_an_export(world, node):
    world.fill(MANY)
    download = Download(world, node=node)
    download.read_only_head()
    revision = int(download.received.partition(b"Minicloud-Revision: ")[2].partition(b"\r\n")[0])
    world.apply(Put(MANY[-1], b"new"), Delete(MANY[-2]), Put("zzz", b"new"))
    world.wait_for(lambda: world.value("zzz", node), "this node has applied the writes")
    download.connection.read_again()
    lines = download.finish()
    assert [line["key"] for line in lines] == MANY
    assert {line["value"] for line in lines} == {"v"}
    assert max(line["revision"] for line in lines) <= revision


@pytest.mark.parametrize("parameter", ["limit=3", "cursor=x", "delimiter=/", "count"])
def test_parameters_for_pages_are_rejected(world, parameter):
    assert world.ask("GET", f"/kv?{parameter}", NDJSON).problem == "bad_parameter"


def test_head_does_not_begin_an_export(world, node):
    response = world.ask("HEAD", "/kv", NDJSON, node=node)
    assert (response.code, response["Content-Type"], response.body) == (200, "application/x-ndjson", b"")


def test_without_a_leader_only_a_stale_export_works(world):
    world.fill(["a"])
    world.lose_leader()
    assert world.ask("GET", "/kv", NDJSON).code in (503, 504)
    assert Download(world, "?stale").keys() == ["a"]


def test_an_export_pauses_while_the_client_does_not_read(world, node):
    world.fill(MANY)
    download = Download(world, node=node)
    download.read_only_head()
    for _ in range(20):
        world.pump()
    waiting_bytes = download.connection.protocol.output.waiting_bytes
    assert (waiting_bytes, download.connection.closing) == (0, False), "no lines are built for it"
    download.connection.read_again()
    assert download.keys() == MANY


def test_the_number_of_concurrent_exports_is_limited(scripted):
    scripted.put("a")
    downloads = [Download(scripted) for _ in range(MAX_EXPORTS)]
    assert scripted.ask("GET", "/kv", NDJSON).problem == "overloaded"
    downloads[0].connection.disconnect()
    assert Download(scripted).keys() == ["a"]
    assert [download.keys() for download in downloads[1:]] == [["a"]] * (MAX_EXPORTS - 1)


def test_a_stopping_node_finishes_its_exports(scripted):
    scripted.put("a")
    download = Download(scripted)
    scripted.servers["node1"].shut_down(10.0)
    assert download.keys() == ["a"]


def test_an_incomplete_export_is_aborted(scripted):
    scripted.put("a")
    download = Download(scripted)
    download.connection.protocol.output.pauseProducing()
    scripted.servers["node1"].shut_down(10.0)
    scripted.clock.advance(10.0)
    assert download.connection.transport.aborted
    assert not download.received.endswith(b"0\r\n\r\n")
