"""Every limit and deadline of the HTTP server, with its unit and its reason."""

from __future__ import annotations

import enum
from math import inf
from typing import Final

# Size of a request

MAX_HEAD_BYTES = 16 * 1024
"""Size of the request line and the header together."""

MAX_HEADER_LINES = 500
"""Each line is an object in memory."""

MAX_BODY_BYTES = 64 * 1024
"""Size of a request's body, unless the application sets another limit."""

MAX_ALL_BODIES_BYTES = 256 * 1024 * 1024
"""Size of the bodies of all requests in progress, together. Requests beyond it get a 503."""

MAX_REQUEST_ID_BYTES = 128
"""Longest ``X-Request-ID`` that is echoed."""

MAX_UNREAD_BYTES = 64 * 1024
"""How much a client may send ahead while its request is in progress. Beyond this, reading from its connection is paused."""

FEED_BYTES = 16 * 1024
"""Largest piece of a chunked body that is parsed at once. The time budget is checked after each piece. The slowest piece consists of
chunks of one byte, and takes 2 ms."""

# How long a connection may take


class Phase(enum.Enum):
    """What a connection is waiting for."""

    HANDSHAKE = "handshake"
    IDLE = "idle"
    """The first byte of a request."""
    HEAD = "head"
    BODY = "body"
    RESPONDING = "responding"
    """The application's response."""
    STREAMING = "streaming"
    """The end of a streamed response. Data from the client is discarded."""
    DRAINING = "draining"
    """The end of an unwanted body. The response has been sent."""
    ENDING = "ending"
    """The server has stopped an open-ended stream, such as a watch, and waits for the client to read the rest."""
    CLOSING = "closing"
    """The server waits for the client to read the rest of any other response."""
    LINGERING = "lingering"
    """The server is stopping, and waits for the client to close the connection."""


TIMEOUTS_S: Final = {
    Phase.HANDSHAKE: 10.0,
    # For the whole header, however slowly its bytes arrive.
    Phase.HEAD: 10.0,
    # Enough for 8 MiB at 140 kB/s. For a streamed body, this limits the time between two pieces.
    Phase.BODY: 60.0,
    # Longer than our own clients keep a connection, so they never send on one that is closing.
    Phase.IDLE: 75.0,
    # The application has its own timeouts.
    Phase.RESPONDING: inf,
    Phase.STREAMING: inf,
    # If a connection is closed with unread bytes, the kernel sends a reset, which can overtake the response. So the rest is read first.
    Phase.DRAINING: 5.0,
    # Short, so that open-ended streams do not delay a shutdown. Their clients do not need the last bytes.
    Phase.ENDING: 1.0,
    Phase.CLOSING: 60.0,
    # Time for a request that is already on its way: if the connection were closed at once, it would get a reset.
    Phase.LINGERING: 0.3,
}
"""How long a connection may stay in a phase, in seconds."""

STALL_TIMEOUT_S = 30.0
"""How long a client may read nothing while its response waits, in seconds. Longer than a laptop needs to wake up."""

DRAIN_LIMIT_BYTES = 16 * 1024 * 1024
"""How much of an unwanted body is read and discarded: twice the largest value that a node can be configured to store."""

STOP_LINGER_S = 0.3
"""How long a stopping server still accepts requests on idle connections, in seconds. A request that meets a closing connection gets a
reset, and its client cannot know whether it was carried out."""

SWEEP_INTERVAL_S = 1.0
"""How often deadlines are checked, in seconds. One timer for all connections costs less than one for each request."""

# How many connections there may be

DEFAULT_CONNECTIONS = 900
"""How many connections may be open, unless the application sets another limit. Leaves room below the usual limit of 1,024 open files."""

SHARE_OF_ONE_ADDRESS = 0.75
"""Share of all connections that one address may hold. A client that opens more loses its own idlest one."""

ACCEPTED_PER_TURN = 16
"""Connections accepted in one reactor turn. A flood can bring a thousand: accepting them all would take longer than a heartbeat, and
exceed the limit of open files before other connections are closed."""

NEWEST_CONNECTIONS = 4 * ACCEPTED_PER_TURN
"""This many of the newest connections (at most half of all) are not closed to make room: their requests may be waiting to be read."""

RESERVED_CONNECTIONS = NEWEST_CONNECTIONS
"""Connections beyond the limit, only for health checks, metrics and members. Each closes after one request, unless a member uses it."""

MEMBER_CONNECTIONS = 16
"""Members may keep this many reserved connections open, so that followers can forward writes to a leader at its connection limit.
The remaining reserved connections stay free for health checks."""

ACTIVE_S = 5.0
"""A client that got a response within this many seconds keeps its connection: it may be sending its next request. New clients are
refused instead. Nodes close their own idle connections sooner, so they never forward a write on a connection that the leader is closing."""

MAX_HANDSHAKES = 200
"""Concurrent TLS handshakes. Each holds 50 kB, and takes milliseconds unless the client is silent. Beyond the limit, the oldest handshake
is aborted."""

SHED_SAMPLE = 64
"""How many connections are compared to find the idlest. Comparing all of them for each new one would cost more than a request."""

# The cost of one reactor turn

TURN_BUDGET_S = 0.004
"""Time for HTTP in one reactor turn, in seconds. Peers and timers run afterwards, so it must be well below the shortest heartbeat
interval (10 ms). A short turn also sends writes to the followers early: they store them while the leader reads the next requests."""

TURN_MARK_S = 0.001
"""Once HTTP has used this many seconds of its time budget, a timer is set to reset the budget in the next turn. Setting that timer after
every short request would cost more than the request."""

JOINED_BODY_BYTES = 16 * 1024
"""A body up to this size is joined with its head in one write. Copying a larger one costs more than a second write."""

MAX_WRITE_BYTES = 64 * 1024
"""Largest single write to a socket; the rest follows once it is sent. A slow client costs only this much extra memory, because the rest
is a view of the stored value, not a copy."""

MAX_UNSENT_BYTES = 64 * 1024 * 1024
"""Size of all responses that wait for clients to read them. Beyond it, the client that has been stalled for longest is disconnected."""
