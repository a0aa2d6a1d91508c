"""A node's log names the mistake if an HTTP port and a Raft port are mixed up."""

from twisted.internet.protocol import Factory, Protocol

from minicloud.peer.interface import PeerAddress
from tests.unit.peer.memory import join


class HttpServer(Protocol):
    def dataReceived(self, data):
        self.transport.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")


def test_a_member_with_an_http_port(world):
    world.net.listening["web"] = Factory.forProtocol(HttpServer)
    node = world.node("n1")
    node.knows(n2=PeerAddress("web:9001", "n2-disk"))
    world.advance(0.5)
    assert "an HTTP port, not a Raft port" in " ".join(node.warnings())


def test_a_client_at_the_raft_port(world):
    node = world.node("n1")
    client = Protocol()
    join(world.net, "client", client, "n1", world.net.listening["n1"].buildProtocol(None))
    client.transport.write(b"GET /cluster/status HTTP/1.1\r\n\r\n")
    world.advance(0.5)
    assert "HTTP to this node's Raft port" in " ".join(node.warnings())
