"""Every limit and deadline of the HTTP server, with its unit and its reason."""

from __future__ import annotations

import enum
from math import inf
from typing import Final

# Size of a request

MAX_HEAD_BYTES = 16 * 1024
"""Size of the request line and the header together."""

MAX_HEADER_LINES = 500
"""Header lines per request. Limited because each line becomes an object in memory."""

MAX_BODY_BYTES = 64 * 1024
"""Size of a request's body, unless the application sets another limit."""

MAX_ALL_BODIES_BYTES = 256 * 1024 * 1024
"""Limit on the total body size of all requests in progress. Further requests get a 503."""

MAX_REQUEST_ID_BYTES = 128
"""Longest ``X-Request-ID`` that is echoed."""

MAX_UNREAD_BYTES = 64 * 1024
"""How much a client may send ahead while its request is in progress. Beyond this, reading from its connection is paused."""

FEED_BYTES = 16 * 1024
"""Largest piece of a chunked body that is parsed at once. TURN_BUDGET_S is checked between pieces. In the worst case (one-byte
chunks), a piece takes 2 ms."""

# How long a connection may take


class Phase(enum.Enum):
    """The state of a connection."""

    HANDSHAKE = "handshake"
    IDLE = "idle"
    """Waiting for a request."""
    HEAD = "head"
    BODY = "body"
    RESPONDING = "responding"
    """Waiting for the application's response."""
    STREAMING = "streaming"
    """Sending a streamed response. Data from the client is discarded."""
    DRAINING = "draining"
    """The response has been sent. The rest of the request body is discarded."""
    ENDING = "ending"
    """The server has stopped an open-ended stream, such as a watch, and waits for the client to read the rest."""
    CLOSING = "closing"
    """The server waits for the client to read the rest of the response, and then closes the connection."""
    LINGERING = "lingering"
    """The server is stopping, and waits for the client to close the connection."""


TIMEOUTS_S: Final = {
    Phase.HANDSHAKE: 10.0,
    # For the whole header, however slowly its bytes arrive.
    Phase.HEAD: 10.0,
    # Enough for 8 MiB at 140 kB/s. For a streamed body, this limits the time between two pieces.
    Phase.BODY: 60.0,
    # Longer than our clients' idle timeout, so they never send on a closing connection.
    Phase.IDLE: 75.0,
    # The application has its own timeouts.
    Phase.RESPONDING: inf,
    Phase.STREAMING: inf,
    # Time to read the rest of the body. Closing with unread bytes causes a TCP reset, which can destroy the response.
    Phase.DRAINING: 5.0,
    # Short, so that open-ended streams do not delay a shutdown. Their clients do not need the last bytes.
    Phase.ENDING: 1.0,
    Phase.CLOSING: 60.0,
    # Time for a request in flight to arrive. Closing at once would cause a TCP reset.
    Phase.LINGERING: 0.3,
}
"""How long a connection may stay in a phase, in seconds."""

STALL_TIMEOUT_S = 30.0
"""How long a client may stop reading its response, in seconds. Long enough for a laptop to wake up."""

DRAIN_LIMIT_BYTES = 16 * 1024 * 1024
"""How much of an unwanted body is read and discarded: twice the largest value that a node can be configured to store."""

STOP_LINGER_S = 0.3
"""How long a stopping server still accepts requests on idle connections, in seconds. Closing at once would reset requests in flight,
and their clients could not tell whether they were executed."""

SWEEP_INTERVAL_S = 1.0
"""How often deadlines are checked, in seconds. One timer for all connections is cheaper than a timer per request."""

# How many connections there may be

DEFAULT_CONNECTIONS = 900
"""How many connections may be open, unless the application sets another limit. Leaves room below the usual limit of 1,024 open files."""

SHARE_OF_ONE_ADDRESS = 0.75
"""Share of the connection limit that one address may use. Beyond it, the address's idlest connection is closed."""

ACCEPTED_PER_TURN = 16
"""Connections accepted in one reactor turn. Accepting a flood of a thousand at once would delay heartbeats and run out of
file descriptors."""

NEWEST_CONNECTIONS = 4 * ACCEPTED_PER_TURN
"""When the server makes room, it spares this many of the newest connections: their requests may still be unread. It never spares more
than half the connection limit."""

RESERVED_CONNECTIONS = NEWEST_CONNECTIONS
"""Extra connections beyond the limit, for health checks, metrics and cluster members. Only members may send more than one request."""

MEMBER_CONNECTIONS = 16
"""Members may keep this many reserved connections open, so that followers can forward writes to a leader at its connection limit.
The remaining reserved connections stay free for health checks."""

ACTIVE_S = 5.0
"""How long a connection counts as active after a response, in seconds. Active connections are not closed to make room.
This is longer than IDLE_CONNECTION_S, so our own clients close an idle connection before the server does."""

MAX_HANDSHAKES = 200
"""Limit on concurrent TLS handshakes, which need 50 kB each. Beyond it, the oldest is aborted: its client has probably stalled."""

SHED_SAMPLE = 64
"""How many connections are compared to find the idlest. A full scan per new connection would cost more than a request."""

# The cost of one reactor turn

TURN_BUDGET_S = 0.004
"""Time for HTTP in one reactor turn, in seconds. Raft messages and timers wait meanwhile, so it must be well below the shortest heartbeat
interval (10 ms). Short turns also send writes to the followers sooner, so leader and followers work in parallel."""

JOINED_BODY_BYTES = 16 * 1024
"""A body up to this size is joined with its head in one write. Copying a larger one costs more than a second write."""

MAX_WRITE_BYTES = 64 * 1024
"""Largest single write to a socket. A slow client costs only this much extra memory, because the rest of its response is a memoryview
of the stored value, not a copy."""

MAX_UNSENT_BYTES = 64 * 1024 * 1024
"""Limit on the unsent output of all connections. Beyond it, the client that has been stalled longest is disconnected."""
