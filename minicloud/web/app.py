"""The Site with all routes."""

from __future__ import annotations

from minicloud.web.routes import (
    backup,
    bulk,
    events,
    leases,
    listing,
    locks,
    membership,
    pages,
    reads,
    status,
    tokens,
    transactions,
    watch,
    writes,
)
from minicloud.web.site import Site

_ROUTE_MODULES = (
    listing,
    reads,
    writes,
    transactions,
    leases,
    locks,
    bulk,
    watch,
    membership,
    tokens,
    status,
    backup,
    events,
    pages,
)
"""Importing these modules adds their routes to the Klein app."""

__all__ = ["Site"]
