"""The HTTP/1.1 server of a node, and the HTTP client of nodes, ``cloudctl`` and ``TwistedClient``.

The routes are in :mod:`minicloud.web`.

Read the server in this order:

- ``messages``: request and response types.
- ``problems``: every kind of error response, including the store's error codes.
- ``reader``: parses bytes into requests. ``header_cache`` avoids most of that parsing.
- ``exchange``: takes a request through the application.
- ``connection``: serves one client.
- ``output``: writes to one client.
- ``turns``: limits the time spent on HTTP in each turn (one iteration of the reactor's event loop).
- ``server``: enforces memory limits and deadlines, and stops gracefully.
- ``capacity``: limits the open connections, and chooses which one to close for a new client.
- ``slots``: limits the number of long-running requests.
- ``counts``: counts finished requests for the metrics.
- ``meter``: measures what each request costs, while somebody asks.
- ``poller``: polls the clients' sockets.
- ``tracebacks``: frees the memory of a failed request at once.
- ``limits``: every limit, with its reason.

The client is in ``outgoing``.
"""
