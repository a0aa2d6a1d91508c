"""Consul's KV and lock API under ``/v1/``, translated to the node's commands, reads and watches.

``api`` connects the routes to the checks of ``web``. The routes are in ``keys``, ``sessions``, ``transactions`` and ``agent``.
They have a Klein app of their own, so ``/openapi.json`` describes only the native routes.
"""

from minicloud.consul import agent, keys, sessions, transactions
from minicloud.consul.api import ConsulApi

__all__ = ["ConsulApi"]

_ROUTE_MODULES = (agent, keys, sessions, transactions)
"""Importing these modules adds their routes to the Klein app."""
