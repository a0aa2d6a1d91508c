"""The HTTP interface to keys and to the cluster.

``routes`` contains the routes, one module for each subject. ``routing`` registers them with Klein. ``site`` checks each request,
then lets Klein run the route's function. ``access`` controls access, ``options`` parses query strings, ``forwarding`` redirects or forwards
requests to the leader, ``problems`` describes the errors of the node and the store, and ``openapi`` describes all routes.

Routes share ``reading`` and ``proposing``, which reach the store, ``idempotency`` for retries, ``json_bodies`` for their input, and
``moments`` for the history. ``rewriting`` has what an undo and an apply share.

``app.Site`` has all routes, and builds the HTTP server.
"""
