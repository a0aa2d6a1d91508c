"""A server with a small application, and connections in memory."""

from twisted.internet.task import Clock

from minicloud.http.counts import RequestCounts
from minicloud.http.limits import DEFAULT_CONNECTIONS, ServerLimits
from minicloud.http.server import Server
from tests.support.http_port import Echo
from tests.support.memory_http import Connection

WALL_CLOCK = 784_111_777.0
"""Sun, 06 Nov 1994 08:49:37 GMT, the date in the examples of RFC 9110."""


class EchoServer:
    def __init__(self, max_connections=DEFAULT_CONNECTIONS):
        self.clock = Clock()
        self.echo = Echo()
        self.counted = []
        self.server = Server(
            self.echo,
            self.clock,
            ServerLimits(max_connections),
            request_id_prefix="test",
            counts=RequestCounts(lambda *labels: self.counted.append(labels)),
            wall_clock=lambda: WALL_CLOCK,
        )

    def connect(self, host="127.0.0.1"):
        return Connection(self.server, lambda: self.clock.advance(0), host=host)

    def exchange(self, data, methods=()):
        """Send bytes over a new connection, and return the connection."""
        connection = self.connect()
        connection.methods = list(methods)
        connection.send(data)
        return connection

    def turn(self):
        """Run the calls that are due now. New ones have to wait for the next turn, as in a reactor."""
        due = [call for call in self.clock.getDelayedCalls() if call.getTime() <= self.clock.seconds()]
        for call in due:
            function, arguments = call.func, call.args
            call.cancel()
            function(*arguments)

    def pass_time(self, seconds):
        for _ in range(round(seconds)):
            self.clock.advance(1)
