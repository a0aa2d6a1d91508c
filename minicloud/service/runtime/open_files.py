"""Limits the connections, so that storage and peers never run out of file descriptors."""

from __future__ import annotations

import sys
from types import ModuleType

from attrs import frozen

from minicloud.web.route_config import MAX_FORWARDS

resource: ModuleType | None
try:
    import resource
except ImportError:  # Windows
    resource = None


# The limit of open files that we ask for. A much higher limit would let connections use up the
# memory. On macOS, Twisted uses ``select``, which can watch only 1024 files.
WANTED_FILES = 1024 if sys.platform == "darwin" else 10_240

FILES_WITHOUT_LIMIT = 512  # Windows reports no limit. There, ``select`` can handle this many sockets.

# File descriptors reserved for the data folder, peers, logging, name lookups, and health checks.
# The reserve also covers brief overshoots of the connection limit.
OTHER_FILES = 150

# Clients get this share of the descriptors beyond OTHER_FILES. The rest is for forwarding requests
# to the leader.
HTTP_SHARE = 0.75


@frozen
class Allowance:
    """How many connections this node may have open: from clients, and to forward to the leader."""

    clients: int
    forwards: int


def allowance() -> Allowance:
    """Raise the limit of open files as far as allowed, and return the connections it leaves."""
    available = max(8, _raised_limit() - OTHER_FILES)
    clients = int(available * HTTP_SHARE)
    return Allowance(clients, min(available - clients, MAX_FORWARDS))


def _raised_limit() -> int:
    if resource is None:
        return FILES_WITHOUT_LIMIT
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return WANTED_FILES
    wanted = WANTED_FILES if hard == resource.RLIM_INFINITY else min(hard, WANTED_FILES)
    if soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError):  # the real limit is below the reported one
            return int(soft)
        return int(wanted)
    return int(min(soft, WANTED_FILES))
