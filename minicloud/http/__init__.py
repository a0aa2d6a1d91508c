"""A generic HTTP/1.1 server, and an HTTP client (``sending``).

Read the server in this order:

- ``messages``: request and response types.
- ``reader``: parses bytes into requests.
- ``connection``: serves one client.
- ``output``: writes to one client.
- ``shared``: the memory limits and other state that all connections share.
- ``turns``: limits the time spent on HTTP in each turn (one iteration of the reactor's event loop).
- ``server``: enforces connection limits and deadlines.
- ``sockets``: polls the clients' sockets.
- ``limits``: every limit, with its reason.
"""
