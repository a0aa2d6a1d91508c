"""A local process that does not know the secret of the cluster. Real processes."""

import json
import socket
from pathlib import Path

import pytest

from minicloud.peer.handshake import Complete, DiallerHandshake, Reply, Step
from minicloud.peer.identity import LocalPeer
from minicloud.peer.proofs import Keyring
from minicloud.raft.messages import Heartbeat
from minicloud.wire.handshake import decode_handshake, encode_handshake
from minicloud.wire.messages import encode_message
from tests.support.cluster import Node, nodes_in


@pytest.mark.parametrize("key", ["auth_token", "cluster_secret"])
@pytest.mark.parametrize("secret", [b"", b"a guess"], ids=["no secret", "a wrong secret"])
def test_a_local_process_without_the_secret_cannot_lead_the_cluster(tmp_path: Path, secret: bytes, key: str) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1, **{key: "a-secret-of-ours"}).start().wait_ready()
        _add_member(node, "intruder")  # now only the secret is missing
        before = node.status()
        port = int(before["leader"].partition(":")[2])
        cluster_id = node.json("/cluster/status")["cluster_id"]
        step = _dial(port, cluster_id, secret, Heartbeat(before["term"] + 7, 0))
        after = node.status()
        assert not isinstance(step, Complete)
        assert (after["term"], after["leader_id"]) == (before["term"], "n")


def _add_member(node: Node, name: str) -> None:
    """Add a node that does not run."""
    join_request = json.dumps(
        {"node_id": name, "raft_addr": "127.0.0.1:1", "http_addr": "127.0.0.1:2", "voter": False}
    ).encode()
    headers = {"Content_Type": "application/json", "Authorization": "Bearer a-secret-of-ours"}
    assert node.ask("POST", "/raft/join", join_request, **headers).status == 204


def _dial(port: int, cluster_id: str, secret: bytes, message: Heartbeat) -> Step:
    """Connect as a newer leader of that cluster. Returns the last step of the handshake."""
    intruder = LocalPeer("intruder", "its-disk", lambda: cluster_id, lambda: 10**9)
    handshake = DiallerHandshake(intruder, Keyring(secret), "n", "", "0" * 32, lambda: None)
    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        lines = connection.makefile("rwb", buffering=0)
        step: Step = Reply(handshake.hello)
        while isinstance(step, Reply):
            lines.write(encode_handshake(step.line) + b"\n")
            step = handshake.receive(decode_handshake(lines.readline().strip()))
        if isinstance(step, Complete):
            lines.write(encode_message(message) + b"\n")
            assert lines.readline().strip()
    return step
