"""Warns about stale reads from a node that has not heard from a leader since it restarted.

A *stale read* is served from the node's own data, without asking the leader. After a crash, a
node cannot tell which entries of its log are committed until it hears from a leader. So its values
and its backups may be older than those that it served before.
"""

from __future__ import annotations

import logging
import re

from attrs import define, field

from minicloud.client.requests import ClientRequest
from minicloud.client.transports.interface import NodeResponse

_STALE_FLAG = re.compile(r"[?&]stale(?:&|$)")

_log = logging.getLogger("minicloud")


@define
class StaleReads:
    """Tracks which servers have given this client stale reads that may be incomplete."""

    restarted_servers: set[str] = field(factory=set)
    """The servers that have answered without having heard from a leader."""
    logs: bool = True
    """Whether to log a warning, once for each such server.

    ``cloudctl`` turns this off, and prints its own warning.
    """

    def check(self, request: ClientRequest, response: NodeResponse) -> None:
        """Warn if this is a stale read from a node without leader contact.

        In that case, also record the server.
        """
        if response.status >= 400 or not _STALE_FLAG.search(request.target):
            return
        if response.header("Minicloud-Last-Contact-Ms") or response.server in self.restarted_servers:
            return
        self.restarted_servers.add(response.server)
        if self.logs:
            _log.warning(
                "Stale reads from %s may lack keys and changes: "
                "that node has not heard from a leader since it started.",
                response.server,
            )
