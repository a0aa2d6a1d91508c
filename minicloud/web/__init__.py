"""The HTTP interface to keys and to the cluster.

The package ``routes`` contains the routes, one module for each subject. The module ``routing``
registers them with Klein. ``site`` checks each request, and then lets Klein run the route's
function. ``middleware`` checks tokens, hosts and headers, ``options`` parses query strings, and
``problems`` turns errors of the node and the store into HTTP errors.

The routes reach the store through ``reading`` and ``writing``, and use ``points_in_time`` to read
the history. The other sub-packages hold more code that several routes share:

- ``forwarding``: redirects or forwards requests to the leader.
- ``bodies``: the JSON in requests and responses.
- ``listings``: cursors, and long lists of keys.
- ``waits``: long polls and the heartbeats of watches.
- ``rewriting``: undo, apply, copy and move.
- ``events``: live information about the cluster.
- ``traffic``: who keeps the node busy.
- ``pages``: the dashboard's files, the manual and ``/openapi.json``.

``app.Site`` has all routes, and builds the HTTP server.
"""
