"""The HTTP interface to keys and to the cluster.

The package ``routes`` contains the routes, one module for each subject. The module ``routing``
registers them with Klein. ``site`` checks each request, and then lets Klein run the route's
function. ``access`` checks tokens and hosts, ``options`` parses query strings, and ``problems``
turns errors of the node and the store into HTTP errors. ``openapi`` describes all routes, with the
help of ``field_docs``.

The routes reach the store through ``reading`` and ``proposing``. They use ``idempotency`` to
recognise retries, ``renewals`` to keep leases through a fail-over, and ``moments`` to read the
history. ``late_requests`` refuses requests that their clients have abandoned. The sub-packages hold more code that several routes share:

- ``forwarding``: redirects or forwards requests to the leader.
- ``bodies``: the JSON in requests and responses.
- ``listings``: cursors, and long lists of keys.
- ``waits``: long polls and the heartbeats of watches.
- ``rewriting``: undo and apply.
- ``events``: live information about the cluster.
- ``traffic``: who keeps the node busy.
- ``pages``: the dashboard's files and the manual.

``app.Site`` has all routes, and builds the HTTP server.
"""
