"""Ages and times select the right changes although a node's clock is wrong, or else are refused."""

import pytest

from minicloud.common.timestamps import time_text
from minicloud.kv.history import clock_faults
from tests.support.world import RealWorld, new_cluster

MINUTE_S = 60
DAY_S = 86_400

WITH_AN_AGE = [
    ("GET", "/kv/shop/host?at=10m"),
    ("GET", "/kv?prefix=shop/&at=10m"),
    ("GET", "/history/shop/host?since=10m"),
    ("GET", "/history?prefix=shop/&since=10m"),
    ("POST", "/undo?prefix=shop/&at=10m&dry_run"),
    ("POST", "/undo?prefix=shop/&at=10m&partial&forward"),
    ("POST", "/undo?key=shop/host&at=10m&dry_run"),
    ("POST", "/undo?by=(anonymous)&since=10m&dry_run"),
]


class Clocks:
    """Sets the wall clocks of the nodes, relative to the true time."""

    def __init__(self, monkeypatch):
        self.offsets_s = {}
        cluster = new_cluster()
        for process in cluster.up:

            def wall_s(true_s=process.wall_s, node_id=process.node_id):
                return true_s() + self.offsets_s.get(node_id, 0)

            monkeypatch.setattr(process.node, "wall_s", wall_s)
            monkeypatch.setattr(process.node._driver.timestamper, "_wall_s", wall_s)
        self.world = RealWorld(cluster)

    def set(self, role, offset_s):
        self.offsets_s[self.world.id_of(role)] = offset_s

    def put(self, offset_s, value, key="shop/host"):
        self.set("leader", offset_s)
        revision = self.world.put(key, value)
        self.set("leader", 0)
        return revision

    def ask(self, method, target, node="follower"):
        self.world.pass_time(1.0)  # The header Date is renewed every second.
        return self.world.ask(method, target, node=node)

    def assert_refused(self):
        for method, target in WITH_AN_AGE:
            response = self.ask(method, target)
            assert (response.code, "give a revision" in response.json["detail"]) == (400, True), target


@pytest.fixture
def clocks(monkeypatch):
    clocks = Clocks(monkeypatch)
    clocks.put(-DAY_S, b"yesterday")
    return clocks


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("offset_s", [-50 * MINUTE_S, 50 * MINUTE_S])
def test_a_follower_counts_an_age_on_the_clock_of_the_leader(clocks, offset_s):
    good = clocks.put(-30 * MINUTE_S, b"good")
    bad = clocks.put(0, b"bad")
    clocks.set("follower", offset_s)
    assert clocks.ask("GET", "/kv/shop/host?at=10m").body == b"good"
    assert clocks.ask("GET", "/kv?prefix=shop/&at=10m").json["revision"] == good
    assert [each["revision"] for each in clocks.ask("GET", "/history?since=10m").json["versions"]] == [bad]
    for undo in ("prefix=shop/&at=10m", "by=(anonymous)&since=10m"):
        assert clocks.ask("POST", f"/undo?{undo}&dry_run").json["at"] == good
    time = time_text(int(clocks.world.node().wall_s() - 10 * MINUTE_S) * 1000)
    assert clocks.ask("GET", f"/kv/shop/host?at={time}").body == b"good"


def test_a_follower_that_cannot_read_the_clock_of_the_leader_refuses_only_an_age(clocks):
    world = clocks.world
    del world.network.servers[world.member().http_addr]
    assert clocks.ask("GET", "/kv/shop/host?at=10m").json["code"] == "leader_unreachable"
    assert clocks.ask("GET", "/history?since=10m&stale").code == 200
    time = time_text(int(world.node().wall_s()) * 1000)
    assert clocks.ask("GET", f"/kv/shop/host?at={time}").body == b"yesterday"


def test_a_read_that_can_do_without_the_clock_of_the_leader_hardly_waits_for_it(clocks):
    world = clocks.world
    world.network.silent.add(world.member().http_addr)
    wall_s = world.node().wall_s
    time = time_text(int(wall_s()) * 1000)
    for target in ("/history?since=10m&stale", "/history?since=10m&min_revision=1", f"/kv/shop/host?at={time}"):
        began_s = wall_s()
        assert world.ask("GET", target, node="follower").code == 200
        assert wall_s() - began_s < 0.5, target


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("witness", ["shop/host", "elsewhere"])
def test_a_write_under_a_slow_clock_is_not_mistaken_for_an_old_one(clocks, witness):
    before = clocks.put(-30 * MINUTE_S, b"good", key=witness)
    clocks.put(-50 * MINUTE_S, b"bad")
    if witness == "shop/host":
        clocks.world.node("follower").store.history.before_setbacks.clear()  # As a restart does.
    clocks.assert_refused()
    assert clocks.ask("GET", f"/kv/shop/host?at={before}").code == 200
    assert clocks.ask("GET", "/kv/shop/host?at=2h").body == b"yesterday"


def test_a_leader_whose_clock_is_behind_the_history_does_not_go_back_too_far(clocks):
    clocks.put(-30 * MINUTE_S, b"good")
    clocks.put(0, b"bad")
    clocks.set("leader", -50 * MINUTE_S)
    clocks.assert_refused()


def test_times_that_were_out_of_order_before_the_moment_do_not_matter(clocks):
    clocks.put(-2 * DAY_S, b"slow")
    clocks.put(-30 * MINUTE_S, b"good")
    clocks.put(0, b"bad")
    assert clocks.ask("GET", "/kv/shop/host?at=10m").body == b"good"


def test_a_write_with_a_wrong_year_is_not_undone_as_a_new_one_and_does_not_block_ages_for_good(clocks, monkeypatch):
    monkeypatch.setattr(clock_faults, "SETTLED_MS", 5000)
    clocks.put(400 * DAY_S, b"old", key="shop/port")
    for _ in range(3):
        clocks.world.pass_time(5.0)
        clocks.put(0, b"tick", key="elsewhere")
    assert clocks.ask("POST", "/undo?prefix=shop/&at=2s&dry_run").code == 400
    good = clocks.put(0, b"good")
    clocks.world.pass_time(3.0)
    clocks.put(0, b"bad")
    assert clocks.ask("POST", "/undo?prefix=shop/&at=2s&dry_run").json["at"] == good
