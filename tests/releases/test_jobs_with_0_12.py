"""Merges and copies of chosen keys during an upgrade from release 0.12. Real processes."""

import pytest

from minicloud.client import Client, ErrorResponse
from tests.releases.served import cluster_of
from tests.support.processes import CLOUDCTL, run

pytestmark = pytest.mark.thorough

KEYS = {"a/host": b"db1", "a/pool": b"9"}


def values_of(kv):
    return {item.key: item.value for item in kv.page().items}


def assert_asks_for_upgrade(node):
    with Client(node.url) as kv:
        for call in (
            lambda: kv.apply("a/", {"pool": 10}, merge=True),
            lambda: kv.apply("", {}, merge=True, delete=["a/pool"]),
            lambda: kv.copy("a/", "b/", keys=["pool"]),
        ):
            with pytest.raises(ErrorResponse, match=r"needs minicloud 0\.13"):
                call()
        assert values_of(kv) == KEYS


def test_the_clients_ask_for_an_upgrade_until_the_leader_has_it(source_of, tmp_path):
    def cloudctl(node, command):
        return run(tmp_path, CLOUDCTL, "--server", node.url, *command.split())

    with cluster_of(tmp_path, PYTHONPATH=str(source_of("0.12"))) as cluster:
        old = cluster.members[cluster.leader()]
        new = next(node for node in cluster.up if node is not old)
        for key, value in KEYS.items():
            old.put(key, value)
        assert_asks_for_upgrade(old)

        new.kill()
        new.start().wait_ready()
        cluster.wait_caught_up(new.name)
        assert cloudctl(new, f"transfer {old.name}").returncode == 0
        assert_asks_for_upgrade(new)
        forwarded = "/copy?source=a/&target=b/&forward"
        for target in (forwarded, f"{forwarded}&chosen"):
            assert new.ask("POST", target, b'{"keys":["pool"]}', Content_Type="application/json").status == 400

        # The old followers apply the entries, also the edit that only checks that a key is missing.
        assert cloudctl(new, f"transfer {new.name}").returncode == 0
        with Client(new.url) as kv:
            kv.copy("a/", "b/", keys=["pool"])
            kv.apply("a/", {"pool": 10}, merge=True, delete=["none"], if_revisions={"none": 0})
        with Client(old.url) as kv:
            assert values_of(kv) == KEYS | {"a/pool": b"10", "b/pool": b"9"}
