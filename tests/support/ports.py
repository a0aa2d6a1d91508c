"""Free ports for tests. Each test process has its own range."""

from __future__ import annotations

import contextlib
import itertools
import random
import socket
from collections.abc import Iterator
from functools import cache

FIRST, PER_PROCESS, PROCESSES = 20_000, 500, 24
"""All ports are below 32,000. Systems use higher ones for outgoing connections, and could take the port of a stopped node."""

KEPT = 12
"""``free_ports`` does not return the first ports of a process. They are for servers that always use the same port."""

_claims: list[socket.socket] = []


@cache
def own_ports() -> range:
    """Return the ports of this process. It reserves them by binding the port before them until it ends."""
    for first in range(FIRST, FIRST + PROCESSES * PER_PROCESS, PER_PROCESS):
        claim = socket.socket()
        try:
            claim.bind(("127.0.0.1", first))
        except OSError:
            claim.close()
        else:
            _claims.append(claim)
            return range(first + 1, first + PER_PROCESS)
    raise AssertionError(f"at most {PROCESSES} test processes can run at the same time")


@cache
def _rotation() -> Iterator[int]:
    """Iterate over the ports in a circle, so that a port is not returned again before its first user has begun to listen."""
    ports = own_ports()[KEPT:]
    return itertools.cycle(random.sample(ports, len(ports)))


def _is_free(port: int, host: str) -> bool:
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.bind((host, port))
        return True
    return False


def free_ports(count: int, host: str = "127.0.0.1") -> list[int]:
    """Return free ports that were not returned recently."""
    free = (port for port in itertools.islice(_rotation(), PER_PROCESS) if _is_free(port, host))
    found = list(itertools.islice(free, count))
    assert len(found) == count, "no free ports"
    return found


def free_range(length: int = 20) -> int:
    """Return the first of some consecutive free ports. The default is enough for the HTTP and Raft ports of ``cloudctl dev``."""
    starts = (port for port in itertools.islice(_rotation(), PER_PROCESS) if port + length - 1 in own_ports())
    return next(start for start in starts if all(_is_free(start + step, "127.0.0.1") for step in range(length)))
