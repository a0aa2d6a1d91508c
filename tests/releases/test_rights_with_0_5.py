"""Read prefixes and full backups, with the nodes and clients of release 0.5. Real processes."""

import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from io import BytesIO

import pytest

from minicloud.client import Client, ErrorResponse, Unauthorized, Unavailable
from tests.releases.served import cluster_of
from tests.releases.sources import KEPT
from tests.releases.writing import ADMIN_TOKEN
from tests.support.cluster import TIMEOUT_S, nodes_in, wait_for
from tests.support.processes import CLOUDCTL, run

pytestmark = pytest.mark.thorough

MIXED = {"prefixes": "shop/run/", "read_prefixes": "shop/config/"}

FULL_BACKUP = KEPT / "format-8" / "backup.ndjson"

LIST_TOKENS = """
import json, sys
from minicloud import Client, __version__
with Client.from_env() as kv:
    kv.create_token("heir", replaces="mixed")
    json.dump([__version__, {each.name: [each.read_only, each.prefixes] for each in kv.tokens()}], sys.stdout)
"""


def client_of(*nodes, token=ADMIN_TOKEN):
    return Client([node.url for node in nodes], token=token, timeout_s=TIMEOUT_S)


@contextmanager
def counting(kv, key):
    """Add to a counter until the end of the block. Yield the list of the acknowledged sums."""
    sums = []
    stopped = threading.Event()

    def count():
        while not stopped.wait(0.01):
            sums.append(kv.add(key).value)

    with kv, ThreadPoolExecutor(1) as pool:
        adding = pool.submit(count)
        try:
            yield sums
        finally:
            stopped.set()
        adding.result()


def test_a_cluster_of_0_5_upgrades_under_writes_and_then_takes_read_prefixes(source_of, tmp_path):
    settings = {"AUTH_TOKEN": ADMIN_TOKEN, "MINICLOUD_AUTH_READS": "true", "MINICLOUD_SNAPSHOT_ENTRIES": "40"}
    with cluster_of(tmp_path, PYTHONPATH=str(source_of("0.5")), **settings) as cluster, client_of(*cluster.up) as admin:
        nodes = cluster.up

        def upgrade(node):
            node.kill()
            node.start(**settings).wait_ready()
            cluster.wait_caught_up(node.name)
            before = len(sums)
            wait_for(lambda: len(sums) > before + 20, "the application writes on")

        def create_mixed():
            with suppress(Unavailable):
                return admin.create_token("shop-2", replaces="shop", **MIXED)

        admin.put("shop/config/color", "blue")
        shop = admin.create_token("shop", prefixes="shop/").secret
        viewer = admin.create_token("viewer", read_prefixes="shop/config/")
        assert (viewer.read_only, viewer.prefixes) == (True, ("shop/config/",))
        for rights in (MIXED, {"backup": True}):
            with pytest.raises(ErrorResponse, match=r"needs minicloud 0\.6"):
                admin.create_token("early", **rights)

        with counting(client_of(*nodes, token=shop), "shop/run/count") as sums:
            upgrade(nodes[0])
            upgrade(nodes[1])
            with client_of(nodes[0]) as upgraded:
                upgraded.transfer(nodes[0].name)
                with pytest.raises(Unavailable, match="waits for that upgrade"):
                    upgraded.create_token("early", **MIXED)
                assert b'"name":"viewer"' in b"".join(upgraded.backup(all=True))
            upgrade(nodes[2])
            mixed = wait_for(create_mixed, "the format is raised").secret

        assert sums == list(range(1, len(sums) + 1))
        assert [each.name for each in admin.tokens()] == ["shop", "shop-2", "viewer"]
        for node in nodes:
            with client_of(node, token=mixed) as kv:
                assert (int(kv["shop/run/count"]), kv["shop/config/color"]) == (len(sums), b"blue")
                with pytest.raises(Unauthorized):
                    kv.put("shop/config/color", "red")
        cluster.check_logs()


def test_a_client_of_0_5_takes_no_token_for_a_wider_one(source_of, tmp_path):
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN).start().wait_ready()
        with client_of(node) as admin:
            admin.create_token("mixed", **MIXED)
            admin.create_token("nightly", backup=True)
            variables = {
                "PYTHONPATH": str(source_of("0.5")),
                "MINICLOUD_SERVER": node.url,
                "AUTH_TOKEN": ADMIN_TOKEN,
            }
            done = run(tmp_path, (sys.executable, "-c", LIST_TOKENS), **variables)
            assert done.returncode == 0, done.stderr
            seen = {"heir": [False, ["shop/run/"]], "mixed": [False, ["shop/run/"]], "nightly": [True, []]}
            assert json.loads(done.stdout) == ["0.5.0", seen]
            assert admin.tokens()[0].read_prefixes == ("shop/config/",)


def test_release_0_5_takes_the_keys_of_a_full_backup_and_refuses_the_rest(source_of, tmp_path):
    old = {"PYTHONPATH": str(source_of("0.5")), "AUTH_TOKEN": ADMIN_TOKEN}
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", bootstrap=True).start(**old).wait_ready()
        with client_of(node) as admin:
            with pytest.raises(ErrorResponse, match=r"needs minicloud 0\.6"):
                list(admin.backup(all=True))
            with pytest.raises(ErrorResponse, match=r"needs minicloud 0\.6"):
                admin.restore(BytesIO(FULL_BACKUP.read_bytes()), all=True)
            assert admin.count() == 0
            done = run(tmp_path, CLOUDCTL, "-s", node.url, "restore", str(FULL_BACKUP), "--yes", **old)
            assert done.returncode == 0, done.stderr
            assert (admin["log/text"], admin.tokens()) == ("Größe".encode(), ())
