"""An application with its own token, on three real nodes."""

from pathlib import Path

import pytest

from minicloud.client import Client, Unauthorized
from tests.support.cluster import cluster_in

TOKEN = "a-secret-of-this-test"


def test_a_token_works_on_a_follower_at_once_and_its_watch_fails_when_it_is_revoked(tmp_path: Path) -> None:
    with cluster_in(tmp_path, auth_token=TOKEN, auth_reads=True) as cluster:
        leader = cluster.leader()
        urls = [f"http://127.0.0.1:{cluster.members[name].http_port}" for name in (leader, *cluster.others(leader))]
        with Client(urls[0], token=TOKEN) as admin:
            secret = admin.create_token("shop", prefixes=["shop/"]).secret
            with Client(urls[1], token=secret) as shop, shop.watch("shop/a") as events:
                with shop.lock("shop/lock") as lock:
                    shop.put("shop/a", b"1", fence=lock)
                assert next(events).value == b"1"
                with pytest.raises(Unauthorized, match="may not read the key 'bank/a'"):
                    shop.get("bank/a")
                admin.revoke_token("shop")
                admin.put("shop/a", b"2")
                with pytest.raises(Unauthorized, match="revoked"):
                    next(events)
        for path in (path for path in tmp_path.rglob("*.log") if path.is_file()):
            assert secret.encode() not in path.read_bytes()
