"""A server with a small application, and connections in memory."""

from attrs import define, field
from twisted.internet.task import Clock

from minicloud.http.counts import RequestCounts
from minicloud.http.messages import Problem, Request, Response
from minicloud.http.server import Server
from tests.support.memory_http import Connection

WALL_CLOCK = 784_111_777.0
"""Sun, 06 Nov 1994 08:49:37 GMT, the date in the examples of RFC 9110."""


@define
class Echo:
    """Echoes the request line. Tests can set functions for paths."""

    request_type = Request
    served: list = field(factory=list)
    routes: dict = field(factory=dict)
    begins: dict = field(factory=dict)

    def begin(self, request):
        request.route = "/echo"
        return self.begins.get(request.target, lambda _: None)(request)

    def respond(self, request):
        self.served.append((request.method, request.target, request.body))
        respond = self.routes.get(request.target)
        return Response(200, b"%b %b" % (request.method, request.target)) if respond is None else respond(request)

    def identity_lines(self):
        return b"Served-By: echo\r\n"

    def explain(self, error):
        return error if isinstance(error, Problem) else None


class Stage:
    def __init__(self, **options):
        self.clock = Clock()
        self.echo = Echo()
        self.counted = []
        self.server = Server(
            self.echo,
            self.clock,
            request_id_prefix="test",
            counts=RequestCounts(lambda *labels: self.counted.append(labels)),
            wall_clock=lambda: WALL_CLOCK,
            **options,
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
