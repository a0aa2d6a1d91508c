"""The methods for the history: with the real routes of a simulated cluster."""

import pytest

from minicloud.client import Conflict, ErrorResponse, LeftOutKey, NotFound, NotKept
from minicloud.web.route_config import WebSettings
from tests.sim.stage import leader_of
from tests.support.scripted_servers import Network
from tests.support.servers import make_server
from tests.support.world import new_cluster

LINES = b'{"key":"app/a","value":"1"}\n{"key":"app/b","value":"2"}\n'


@pytest.fixture
def real(network, monkeypatch):
    """Return a client of a simulated leader, whose time passes with that of the network."""
    cluster = new_cluster()
    leader = leader_of(cluster)
    address = leader.machine.http_addr
    network.servers[address] = make_server(
        leader.node, WebSettings(advertise_addr=address), network.clock, sender=network.sender(network.clock)
    )
    advance = Network.advance

    def advance_both(network, seconds):
        cluster.run(seconds)
        advance(network, seconds)

    monkeypatch.setattr(Network, "advance", advance_both)
    return network.client(address)


def test_a_merge_and_a_copy_touch_only_the_named_keys(network, real):
    seen = network.result(real.import_detailed(LINES)).revision
    assert network.result(real.copy("app/", "new/", keys=iter(["b"]))).written == 1
    with pytest.raises(NotFound, match="app/c"):
        network.result(real.copy("app/", "new/", keys=["a", "c"]))
    with pytest.raises(ErrorResponse, match="at least one"):
        network.result(real.copy("app/", "new/", keys=[]))

    done = network.result(real.apply("app/", {"db": {"port": 1}}, merge=True, delete=["a"], if_revisions={"a": seen}))
    assert (done.written, done.deleted) == (1, 1)
    with pytest.raises(Conflict, match="new/b") as caught:
        network.result(real.apply("", {"new/b": "3"}, merge=True, if_revisions={"new/b": 0}, raw_prefix=True))
    assert caught.value.problem.document["key"] == "new/b"
    assert [item.key for item in network.result(real.page()).items] == ["app/b", "app/db/port", "new/b"]


def keys_of(network, client):
    return [item.key for item in network.result(client.page()).items]


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("word", ["exact", "allow_empty", "if_plan"])
def test_an_apply_deletes_other_keys_only_if_told(network, real, word):
    network.result(real.import_lines(LINES))
    for values in ({"a": "new"}, {}):
        with pytest.raises(ValueError, match=r"'app/[ab]'.*merge=True.*exact=True"):
            network.result(real.apply("app/", values))
    shown = network.result(real.apply("app/", {"a": "new"}, dry_run=True))
    assert (shown.written, shown.deleted) == (1, 1)
    network.result(real.apply("app/", {"a": "new"}, **{word: shown.plan if word == "if_plan" else True}))
    assert keys_of(network, real) == ["app/a"]


@pytest.mark.medium
def test_a_plain_apply_passes_expiring_keys_and_spares_a_key_that_appears(network, real, monkeypatch):
    network.result(real.put("app/alive", "1", ttl=600))
    network.result(real.put("app/leased", "1", lease=network.result(real.create_lease(ttl=600)).id))
    page = real.page

    async def page_and_write(*arguments, **options):
        listed = await page(*arguments, **options)
        await real.put("app/late", "1")
        return listed

    with monkeypatch.context() as patch:
        patch.setattr(real, "page", page_and_write)
        assert network.result(real.apply("app/", {"db": {"port": 1}})).written == 1
    assert keys_of(network, real) == ["app/alive", "app/db/port", "app/late", "app/leased"]


@pytest.mark.medium
@pytest.mark.parametrize(("prefix", "values"), [("", {"a": 1}), ("app", {"a": 1}), ("app/", {})])
def test_a_plain_apply_needs_a_folder_and_values(network, real, prefix, values):
    with pytest.raises(ErrorResponse, match=r"prefix|allow_empty"):
        network.result(real.apply(prefix, values))


def test_a_merge_makes_its_folders_exact(network, real):
    network.result(real.apply("app/", {"shop": {"old": 1}, "blog": {"old": 1}}))
    network.result(real.apply("app/", {"shop": {"new": 1}}, merge=True, folders=iter(["shop/"])))
    assert keys_of(network, real) == ["app/blog/old", "app/shop/new"]


@pytest.mark.parametrize("plan", [False, 0, True, b"1-0-ab", ()])
def test_a_plan_that_is_not_a_string_is_not_sent(network, plan):
    client = network.client("old:1")
    for call in (
        lambda: client.apply("app/", {"a": 1}, if_plan=plan),
        lambda: client.undo("app/a", if_plan=plan),
        lambda: client.copy("app/", "new/", if_plan=plan),
        lambda: client.move("app/", "new/", if_plan=plan),
    ):
        with pytest.raises(TypeError, match="if_plan must be a string or None"):
            network.result(call())


def test_names_that_would_be_misread_are_not_sent(network):
    client = network.client("old:1")
    for call, error in (
        (lambda: client.apply("app/", {"a": 1}, delete=["b"]), ValueError),
        (lambda: client.apply("app/", {"a": 1}, if_revisions={"a": 1}), ValueError),
        (lambda: client.apply("app/", {"a": 1}, exact=True, folders=["b/"]), ValueError),
        (lambda: client.apply("app/", {}, merge=True, folders="b/"), TypeError),
        (lambda: client.apply("app/", {"a": 1}, merge=True, exact=True), ValueError),
        (lambda: client.apply("app/", {}, merge=True, delete="ab"), TypeError),
        (lambda: client.copy("app/", "new/", keys="ab"), TypeError),
    ):
        with pytest.raises(error, match=r"merge=True|a list of names"):
            network.result(call())


@pytest.mark.thorough
def test_an_import_is_taken_back_as_far_as_that_is_possible(network, real):
    imported = network.result(real.import_detailed(LINES))
    assert (imported.written, imported.revisions) == (2, (imported.revision,))
    later = network.result(real.put("app/b", "mine")).revision
    in_the_way = (LeftOutKey("app/b", "changed", later, "(anonymous)"),)

    with pytest.raises(Conflict, match="app/b") as caught:
        network.result(real.undo(revisions=imported.revisions))
    assert (caught.value.keys, caught.value.key_count, caught.value.partial_helps) == (in_the_way, 1, True)

    done = network.result(real.undo(revisions=imported.revisions, partial=True))
    assert (done.deleted, done.left_out, done.left_out_count, done.revisions) == (1, in_the_way, 1, (done.revision,))
    newest = network.result(real.history_page("app/b", by="(anonymous)", previous=True)).versions[0]
    assert (newest.value, newest.previous_kind, newest.previous_value) == (b"mine", "put", b"2")
    bare = network.result(real.history_page("app/b", keys_only=True)).versions[0]
    assert (bare.kind, bare.value, bare.by) == ("put", None, "(anonymous)")


@pytest.mark.thorough
def test_what_was_forgotten_is_reported_and_not_kept(network, real):
    first = network.result(real.put("k", "secret")).revision
    network.result(real.put("k", "safe"))
    forgotten = network.result(real.forget_detailed("k"))
    assert (forgotten.removed_versions, forgotten.current_keys, len(forgotten.unreached)) == (1, 1, 2)
    page = network.result(real.history_page("k"))
    assert [(gap.key, gap.kind) for gap in page.gaps] == [("k", "older")]

    with pytest.raises(NotKept) as caught:
        network.result(real.get("k", at=first))
    assert (caught.value.known_since, caught.value.known_since_time) == (
        page.versions[0].revision,
        page.versions[0].time,
    )


@pytest.mark.parametrize(
    "arguments",
    [
        {"by": "", "since": "1h"},
        {"by": "a"},
        {"prefix": "a", "since": "1h"},
        {"revisions": []},
        {"key": "k", "revisions": [1]},
    ],
)
def test_an_undo_that_is_unclear_is_not_sent(network, arguments):
    with pytest.raises(ValueError):
        network.result(network.client("a:1").undo(**arguments))
