"""The HTTP interface to keys and to the cluster.

``keys``, ``cluster``, ``events`` and ``pages`` contain the routes. ``routes`` registers them with Klein. ``app`` checks each request,
then lets Klein run the route's function. ``access`` controls access, ``options`` parses query strings, ``forwarding`` redirects or forwards
requests to the leader, ``problems`` describes the errors of the node and the store, and ``openapi`` describes all routes.

``app.make_server`` builds the HTTP server from these modules.
"""
