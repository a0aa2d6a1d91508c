"""Keeps a node from carrying out requests that their clients have abandoned long ago.

A request can outlive its client. Suppose that a proxy sends a write on an idle connection while the
node's machine is off the network. The client times out, and repeats the write on another node. The
proxy closes the connection, but its kernel keeps resending the write. When the machine returns a
minute later, the node reads what looks like a new request.

The store recognizes such a write by its ``Idempotency-Key``, see ``node.admission.OUTCOME_S``. This
module protects the requests that have no such key:

- A node that has lost its leader may be off the network. It closes its silent connections, so
  nothing that is stuck on the way to them can arrive.
- A restore is refused if it may have been sent before another restore took effect, because that
  other restore may be its repetition. A request may be as old as the silence before it on its
  connection, and a proxy's connections are often silent for long. So our clients prove that a
  restore is new, by naming a revision that they have just seen.
"""

from __future__ import annotations

import re
from math import inf

from minicloud.http.messages import Request
from minicloud.http.problems import Code
from minicloud.node.node import Node
from minicloud.web.routing import Header

# A node that has lost its leader closes a connection after this many seconds of silence. If the
# node is off the network, all its connections have been silent for longer than this by the time it
# notices the loss. Clients that still reach the node, and keep using it, stay connected.
SILENT_S = 2.0

SENT_AFTER = Header(
    "Minicloud-Sent-After",
    "A `Minicloud-Revision` that you have just seen. It proves that this restore is new.",
    ".*",
    (),
)
_REVISION = re.compile(rb"[0-9]{1,19}")


def outdated_before(node: Node, now: float) -> float:
    """Return a cut-off time: a connection that has been silent since before it must be closed."""
    return now - SILENT_S if node.has_lost_leader else -inf


def check_no_restore_since(node: Node, request: Request) -> None:
    """Raise Problem (408) if this node applied a restore since the request may have been sent."""
    seen = request.headers.get(b"minicloud-sent-after", b"")
    if _REVISION.fullmatch(seen) and node.restored_revision <= int(seen) <= node.store.revision:
        return
    if request.sent_after < node.restored_s:
        raise Code.REQUEST_TIMEOUT(
            "Another restore may have taken effect after this one was sent, so this one changed nothing. "
            "If you still want it, send it again."
        )
