"""Every limit and timeout of the routes, with its unit and its reason. Those of HTTP itself are in ``http.limits``."""

from __future__ import annotations

# Requests

MAX_QUERY_BYTES = 8192
"""Longest query string. Prefix and start of a listing may be as long as a key, 1,024 bytes, or three times that when they are
percent-encoded. A cursor has up to 1,380 bytes."""

KEPT_QUERIES = 64
"""How many parsed query strings are kept, so that common ones, such as ``stale``, are parsed once."""

MAX_CONDITION_TAGS = 64
"""How many revisions the If-Match of a write may name."""

# Listings

DEFAULT_PAGE_ITEMS = 100
"""Items on a page, unless the client sets ``?limit=``."""

MAX_SEARCHED_KEYS = 10_000
"""How many keys a listing with ``contains`` searches per page. That takes 5 ms. The client continues with the cursor."""

MAX_DELIMITER_BYTES = 16
"""Longest ``delimiter`` of a listing, in bytes of UTF-8: a character or a short word between the parts of a key. It fits into the query
string together with prefix, start and cursor."""

MAX_PAGE_BYTES = 2 * 1024 * 1024
"""Bytes of JSON after which a page ends early, unless it has only one item. Encoding that much blocks the reactor for at most 10 ms.
A thousand values of 1 KiB fit, and so does a value of the default ``max_value_bytes`` in base64."""

MAX_EXPORTS = 8
"""Concurrent exports. An export keeps the old values in memory for keys that change while it runs."""

# Watches

MAX_WATCHER_SHARE = 0.5
"""Share of all connections that streams of changes may use. Unlike idle connections, they are not closed to make room for others."""

HEARTBEAT_S = 2.0
"""Time between two heartbeats on a stream of changes. Each brings a new id from which the client can resume, even if no watched key has
changed."""

MAX_POLL_PARTS = 20
"""If its key is missing, a long poll searches the history for the deletion. It reads at most this many parts: up to 20,000 changes, which
takes about a millisecond."""

# Transactions

MAX_TRANSACTION_BYTES = 8 * 1024 * 1024
"""Longest body of a transaction. It becomes one log entry."""

# Imports

MAX_IMPORTS = 8
"""Concurrent imports of a node. Each may need memory for several batches, plus one line of the maximum length."""

MAX_IMPORTED_KEYS = 1000
"""How many keys one batch of an import may have. Such a batch takes a few milliseconds per step: read, replicate, apply."""

MAX_IMPORTED_BYTES = 256 * 1024
"""A batch ends once its lines reach this many bytes, so its last line may take it over the limit."""

LONGEST_ESCAPE = 6
"""Characters that JSON may need for one byte of a value, such as ``\\u0000``."""

MAX_LINE_FRAME_BYTES = 16 * 1024
"""Room in a line for everything but the value: the key takes at most 6 KiB."""

MAX_LINES_AHEAD_BYTES = 2 * MAX_IMPORTED_BYTES
"""How much of an import is read ahead while a batch is written. Beyond this, the client waits."""

# Forwarding

FORWARD_MARGIN_S = 2.0
"""A follower adds this to the timeout of a forwarded request, so that the leader's response arrives before the follower gives up."""

MAX_FORWARD_RESPONSE_BYTES = 64 * 1024 * 1024
"""Longest response that a follower relays from the leader. Most have a few hundred bytes, but a transaction may read values of 8 MiB, and
JSON makes them up to six times as long."""

# Events

MAX_STREAMS = 64
"""Concurrent event streams: one for each open dashboard. Each takes a connection and a few kilobytes. More get a 503."""

STREAM_RETRY_MS = 1000
"""How long a browser waits before it reconnects a lost stream: about as long as an election takes."""

CHECK_INTERVAL_S = 0.2
"""Time between two checks of the node for changes, which must be shown within 250 ms."""

CLUSTER_INTERVAL_S = 1.0
"""Longest time between two ``cluster`` events on a stream. A page that gets none for longer knows that it is disconnected."""

SAMPLE_INTERVAL_S = 1.0
"""Time between two samples of the rates."""

SHORTEST_SAMPLE_S = SAMPLE_INTERVAL_S / 2
"""Shortest time that a sample may cover. After a late timer, the next sample could cover a few milliseconds: a few requests would then show
as thousands per second, and distort the scale of the plots."""

KEPT_SAMPLES = 300
"""How many samples are kept: five minutes, so that a newly opened page has plots to show. They take some 100 kB."""

KEPT_CHANGES = 100
"""How many changes are kept: more than a page shows, and enough for hours of elections."""

SAMPLE_LATENCIES = 1024
"""How many latencies per HTTP method are kept for one sample: enough to estimate the 99th percentile."""

FAILURE_LOG_INTERVAL_S = 60.0
"""Shortest time between two logged errors of a repeated task, which may fail five times a second."""

WATCH_S = 5.0
"""How long a client counts as watching after its last request: longer than a page takes to reload, or to poll again."""

POLL_INTERVAL_S = 0.5
"""Time between two status requests to another member, while a client is watching."""

POLL_TIMEOUT_S = 1.0
"""Timeout of a status request, including the connection: a member can respond at once."""

MAX_STATUS_BYTES = 16 * 1024
"""Longest status that is accepted from a member. Real ones have 500 bytes."""

STATUS_FRESH_S = 3.0
"""How long a member's last status is shown after it stopped responding."""

# Pages

MAX_STATIC_FILE_BYTES = 4 * 1024 * 1024
"""Largest file of the dashboard. All files are kept in memory."""

MAX_STATIC_FILES = 256
"""How many files the dashboard may have."""
