"""Finds out who keeps a node busy, for ``GET /top``.

``tally`` adds up the requests, and ``labels`` describes a request without its secrets.
"""
