"""The config files that ship with minicloud."""

from pathlib import Path

import pytest

from minicloud.common.addresses import Address
from minicloud.config import load_settings

CONFIGS = Path(__file__).parents[3] / "configs"
SECRET = {"MINICLOUD_CLUSTER_SECRET": "for the containers"}


@pytest.mark.parametrize("number", [1, 2, 3])
def test_local_nodes_have_the_specified_ports_and_only_the_first_bootstraps(number: int) -> None:
    settings = load_settings(CONFIGS / f"node{number}.yaml", {})
    assert settings.node_id == f"node{number}"
    assert settings.listen_addr == Address("127.0.0.1", 9000 + number)
    assert settings.raft_addr == Address("127.0.0.1", 9010 + number)
    assert settings.bootstrap == (number == 1)
    assert settings.join_url == tuple(f"http://127.0.0.1:{9000 + other}" for other in (1, 2, 3) if other != number)


@pytest.mark.parametrize("number", [1, 2, 3])
def test_a_container_advertises_its_service_name_and_forwards_writes(number: int) -> None:
    settings = load_settings(CONFIGS / f"docker-node{number}.yaml", SECRET)
    assert settings.node_id == f"node{number}"
    assert settings.listen_addr == Address("0.0.0.0", 9001)
    assert settings.advertise_addr == Address(f"node{number}", 9001)
    assert settings.raft_addr == Address(f"node{number}", 9011)
    assert settings.follower_writes == "forward"
    assert settings.bootstrap == (number == 1)
    assert settings.join_url == tuple(f"http://node{other}:9001" for other in (1, 2, 3) if other != number)
