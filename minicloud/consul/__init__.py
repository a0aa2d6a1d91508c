"""Consul's KV and lock API under ``/v1/``, translated to the node's commands, reads and watches.

The module ``api`` connects these routes to the request checks of the ``web`` package. The routes
are defined in the modules ``keys``, ``sessions``, ``transactions`` and ``agent``. They are
registered with a separate Klein app, so ``/openapi.json`` describes only minicloud's own routes.
"""

from minicloud.consul import agent, keys, sessions, transactions
from minicloud.consul.api import ConsulApi

__all__ = ["ConsulApi"]

_ROUTE_MODULES = (agent, keys, sessions, transactions)  # Importing these modules adds their routes to the Klein app.
