"""A cluster of an earlier release is upgraded node by node, under writers. Real processes."""

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from minicloud import __version__
from minicloud.client import Client, ClientError, LockTaken
from tests.releases.served import cluster_of
from tests.releases.sources import OLDEST_AND_NEWEST, RELEASES
from tests.support.cluster import NAMES, TIMEOUT_S, wait_for
from tests.support.verdicts import expect_verdict, status
from tests.support.writers import assert_nothing_lost, load_on

pytestmark = pytest.mark.thorough

WRITES = 60
"""After each step. With ``snapshot_entries`` below that, each version also writes a snapshot that the other one reads."""

SNAPSHOTS = {"MINICLOUD_SNAPSHOT_ENTRIES": "40", "MINICLOUD_SNAPSHOT_TRAILING_ENTRIES": "10"}


def restart(cluster, load, name, *, kill=False, **variables):
    """Restart a node, and let it lead for a while."""
    node = cluster.members[name]
    if kill or sys.platform == "win32":
        node.kill()
    else:
        assert node.end() == 0
    load.wait_acknowledged(WRITES)
    node.start(**SNAPSHOTS, **variables).wait_ready()
    cluster.wait_caught_up(name)
    load.wait_acknowledged(WRITES)

    def leads():
        cluster.members[name].ask("POST", "/raft/transfer", b'{"node_id":"%b"}' % name.encode())
        return node.status()["is_leader"]

    node.wait_until(leads, f"{name} leads")
    load.wait_acknowledged(WRITES)


def assert_no_node_was_rebuilt(cluster):
    assert list(cluster.folder.glob("data/*/damaged-*")) == []
    cluster.check_logs()


@pytest.mark.sampled("release", always=OLDEST_AND_NEWEST)
@pytest.mark.parametrize("release", RELEASES)
def test_an_upgrade_node_by_node_loses_no_write(release, source_of, tmp_path):
    with cluster_of(tmp_path, PYTHONPATH=str(source_of(release)), **SNAPSHOTS) as cluster, load_on(cluster) as load:
        load.wait_acknowledged(WRITES)
        for name in NAMES:
            restart(cluster, load, name)
        assert_nothing_lost(cluster, load.finish().written)
        cluster.members["node1"].succeed("PUT", "/kv/needs-a-later-format?ttl=1h&forward")
        assert_no_node_was_rebuilt(cluster)


def test_an_upgraded_cluster_keeps_a_history_once_it_has_a_rule_and_undoes_a_delete(source_of, tmp_path):
    with cluster_of(tmp_path, PYTHONPATH=str(source_of("0.3")), **SNAPSHOTS) as cluster, load_on(cluster) as load:
        first = cluster.members["node1"]
        with Client([node.url for node in cluster.up]) as kv:
            kv.put("app/old", "written by 0.3")
            restart(cluster, load, "node1")
            kv.put("app/lost", "1", note="dropped, because two members could not read it")
            assert first.ask("PUT", "/history-rules?prefix=").json()["code"] == "upgrade_needed"
            restart(cluster, load, "node2")
            restart(cluster, load, "node3")
            kv.delete("app/lost")
            first.wait_until(lambda: first.ask("PUT", "/history-rules?prefix=&forward").status == 200, "rules work")
            assert first.json("/history/app/lost")["versions"] == [], "it was deleted before the rule"
            kv.delete("app/old", note="by mistake")
            restart(cluster, load, "node1", kill=True)
            found = [(each["kind"], each["by"], each["note"]) for each in first.json("/history/app/old")["versions"]]
            assert found == [("delete", "(anonymous)", "by mistake"), ("put", None, None)]
            kv.undo("app/old")
        assert [node.get("app/old") for node in cluster.up] == [b"written by 0.3"] * 3
        assert_nothing_lost(cluster, load.finish().written)
        assert_no_node_was_rebuilt(cluster)


VERSIONS_OF_A_KEY = 40


@contextmanager
def overwriting(cluster):
    """Write version after version until the end of the block, with repeats and transactions. Yield the list of those acknowledged."""
    written = []
    stopped = threading.Event()

    def write(kv):
        while not stopped.wait(0.02):
            key = f"versions/{len(written) // VERSIONS_OF_A_KEY}"
            value = f"value {len(written) // 3}"
            note = f"note {len(written)}" if len(written) % 5 == 0 else ""
            if len(written) % 2:
                revision = kv.put(key, value, note=note).revision
            else:
                revision = kv.txn_json({"then": [{"put": {"key": key, "value": value}}]}, note=note).revision
            written.append((key, revision, value, note))

    with Client([node.url for node in cluster.up], timeout_s=TIMEOUT_S) as kv, ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write, kv)
        try:
            yield written
        finally:
            stopped.set()
        writing.result()


def versions_on(node, prefix, revision):
    """Return the versions that one node has once it has applied a revision, the oldest first."""
    found = []
    cursor = ""
    while cursor is not None:
        page = node.json(f"/history?prefix={prefix}&min_revision={revision}&limit=1000&cursor={cursor}")
        found += [(each["key"], each["revision"], each["value"], each["note"] or "") for each in page["versions"]]
        cursor = page["next_cursor"]
    return found[::-1]


def test_a_cluster_of_0_4_keeps_every_version_and_then_drops_repeats_first(source_of, tmp_path):
    with (
        cluster_of(tmp_path, PYTHONPATH=str(source_of("0.4")), **SNAPSHOTS) as cluster,
        load_on(cluster, count=1) as load,
        Client([node.url for node in cluster.up], timeout_s=TIMEOUT_S) as kv,
    ):

        def keeps_value_despite_repeats(key):
            """All nodes must agree, whichever release they run."""
            revision = [kv.put(key, value).revision for value in ["good", *["bad"] * 12]][-1]
            first, *others = [versions_on(node, key, revision) for node in cluster.up]
            assert others == [first, first]
            return "good" in [value for _key, _revision, value, _note in first]

        kv.set_history_rule("versions/", versions=VERSIONS_OF_A_KEY)
        with overwriting(cluster) as written:
            restart(cluster, load, "node1")
            restart(cluster, load, "node2", kill=True)
            assert not keeps_value_despite_repeats("mixed"), "a new node leads, but an old one is still a member"
            restart(cluster, load, "node3")
            last = cluster.members["node3"]
            wait_for(lambda: any("understand format 8" in node.log for node in cluster.up), "the format is raised")
            assert keeps_value_despite_repeats("upgraded")
        last.kill()
        last.start().wait_ready()
        assert len(written) > 3
        for node in cluster.up:
            assert versions_on(node, "versions/", written[-1][1]) == written
        assert_nothing_lost(cluster, load.finish().written)
        assert_no_node_was_rebuilt(cluster)


@pytest.mark.sampled("release", always=OLDEST_AND_NEWEST)
@pytest.mark.parametrize("release", RELEASES)
def test_the_verdict_on_old_nodes_is_unknown_and_then_mixed_versions(release, source_of, tmp_path):
    with cluster_of(tmp_path, PYTHONPATH=str(source_of(release))) as cluster:
        nodes = cluster.up
        first = "Partly unknown. The version of node" if release in ("0.1", "0.2") else "Healthy"
        wait_for(lambda: f"Verdict: {first}" in status(nodes).stderr, f"it says {first}")
        nodes[2].kill()
        nodes[2].start()
        found = expect_verdict("mixed_versions", f"{__version__} on node3", nodes, dashboards=nodes[2:])
        assert f"{release}.0 on node" in found["text"]
        wait_for(lambda: status(nodes, "--check").returncode == 0, "the check clears the next restart")


def test_a_node_can_go_back_until_the_last_one_is_upgraded(source_of, tmp_path):
    old = {"PYTHONPATH": str(source_of(list(RELEASES)[-1]))}
    with cluster_of(tmp_path, **old, **SNAPSHOTS) as cluster, load_on(cluster) as load:
        restart(cluster, load, "node1")
        restart(cluster, load, "node2")
        restart(cluster, load, "node1", **old)
        restart(cluster, load, "node2", kill=True, **old)
        restart(cluster, load, "node1", kill=True)
        restart(cluster, load, "node2")
        assert_nothing_lost(cluster, load.finish().written)
        assert_no_node_was_rebuilt(cluster)


def test_the_secret_changes_while_a_node_of_the_last_release_is_a_member(source_of, tmp_path):
    old = {"PYTHONPATH": str(source_of(list(RELEASES)[-1]))}
    file = tmp_path / "secrets"
    file.write_text("old secret")
    with (
        cluster_of(tmp_path, **old, MINICLOUD_CLUSTER_SECRET="old secret") as cluster,
        load_on(cluster, count=1) as load,
    ):
        upgraded, kept = [cluster.members["node1"], cluster.members["node2"]], cluster.members["node3"]

        def use(text):
            reloads = [node.log.count("reloaded") for node in upgraded]
            file.write_text(text)
            for node, before in zip(upgraded, reloads, strict=True):
                node.wait_until(lambda node=node, before=before: node.log.count("reloaded") > before, "it reloads")

        for node in upgraded:
            node.kill()
            node.start(MINICLOUD_CLUSTER_SECRET_FILE=str(file)).wait_ready()
        use("old secret\nnew secret")
        kept.kill()
        logged = len(kept.log)
        kept.start(**old, MINICLOUD_CLUSTER_SECRET="new secret").wait_ready()
        for node in upgraded:
            kept.wait_until(
                lambda node=node: f"linked with node {node.name}, outgoing" in kept.log[logged:], "it dials"
            )
        use("new secret")
        load.wait_acknowledged(WRITES)
        assert_nothing_lost(cluster, load.finish().written)
        assert "lost the link" not in kept.log[logged:]


TRY_LOCK = """
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from minicloud.client import Client, LockTaken
try:
    with Client(sys.argv[1]).lock("job", timeout_s=0):
        print("free", flush=True)
        sys.stdin.read()
except LockTaken:
    print("taken")
"""


def assert_old_and_new_clients_exclude_each_other(node, old, folder):
    url = node.url
    command = [sys.executable, "-c", TRY_LOCK, url]
    options = {"env": os.environ | old, "cwd": folder, "stdout": subprocess.PIPE, "text": True}
    with Client(url) as kv:
        with kv.lock("job") as lock:
            kv.put("fenced", "1", fence=lock)
            assert subprocess.run(command, input="", check=True, **options).stdout == "taken\n"
        with subprocess.Popen(command, stdin=subprocess.PIPE, **options) as holder:
            assert holder.stdout.readline() == "free\n"
            with pytest.raises(LockTaken), kv.lock("job", timeout_s=0.1):
                pass


def test_locks_work_throughout_an_upgrade_and_leases_wait_for_its_end(source_of, tmp_path):
    old = {"PYTHONPATH": str(source_of("0.2"))}
    with cluster_of(tmp_path, **old, **SNAPSHOTS) as cluster, load_on(cluster) as load:
        first, last = cluster.members["node1"], cluster.members["node3"]
        restart(cluster, load, "node1")
        for node, message in ((first, "waits for that upgrade"), (last, "needs minicloud 0.3")):
            assert_old_and_new_clients_exclude_each_other(node, old, tmp_path)
            with Client(node.url) as kv, pytest.raises(ClientError, match=message):
                kv.create_lease()
        restart(cluster, load, "node2")
        restart(cluster, load, "node3")
        last.wait_until(lambda: last.ask("POST", "/leases?ttl=1m").status == 200, "leases work")
        assert_old_and_new_clients_exclude_each_other(first, old, tmp_path)
        with Client(first.url) as kv, kv.lock("job"):
            assert kv.item("job").document["lock"]
        assert_no_node_was_rebuilt(cluster)


def test_a_mixed_cluster_serves_while_it_is_verified_and_0_11_opens_a_verified_folder(source_of, tmp_path):
    old = {"PYTHONPATH": str(source_of("0.11"))}
    with (
        cluster_of(tmp_path, **old, **SNAPSHOTS) as cluster,
        load_on(cluster, count=1) as load,
        Client(cluster.members["node1"].url, timeout_s=TIMEOUT_S) as kv,
    ):
        with pytest.raises(ClientError, match=r"needs minicloud 0\.12"):
            kv.verify()
        restart(cluster, load, "node1")
        assert [each.result for each in kv.verify().members] == ["unknown"] * 3
        restart(cluster, load, "node2")
        assert [each.result for each in kv.verify().members] == ["ok", "ok", "unknown"]
        restart(cluster, load, "node3")
        written = load.finish().written
        assert [each.result for each in kv.verify().members] == ["ok"] * 3
        cluster.kill(*NAMES)  # with the marker at the end of each log
        for node in cluster.members.values():
            node.start(**old)
        cluster.wait_ready()
        assert_nothing_lost(cluster, written)
        assert_no_node_was_rebuilt(cluster)
