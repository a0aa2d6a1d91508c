"""The checks and limits that many routes share, and that run before a route's own work.

Begin with ``access``, which checks tokens and hosts. ``headers`` and ``idempotency`` parse the
headers that change what a request means. ``request_slots`` limits long-running requests.
``late_requests`` and ``released_tickets`` refuse the requests that their clients have abandoned.
"""
