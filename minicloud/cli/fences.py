"""Passes a lock's fence from ``cloudctl lock`` to the command that it runs (the *job*).

A *fence* is a fencing token. A write that carries one succeeds only while the lock is still held.
It is valid only in the cluster that has the lock, so a write to another cluster must be sent
without the fence.

One cluster can have many addresses, so a different address does not prove that the cluster is
different. We compare the cluster ids instead. If either id is unknown, we send the fence. That is
the safer mistake: a wrong fence only causes the write to be refused, whereas a missing fence could
let two jobs write at the same time.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable

from minicloud.cli.display import output
from minicloud.cli.options import FENCE_VARIABLE
from minicloud.client_config.connection import ChosenCluster
from minicloud.common.text import printable

ORIGIN_VARIABLE = "CLOUDCTL_FENCE_ORIGIN"
"""The environment variable that says where a fence comes from.

Its value is a JSON object with the ``fence``, and with the ``servers`` and the ``cluster_id`` of
the cluster that has the lock.
"""


def fence_variables(fence: str, connection: ChosenCluster, cluster_id: str) -> dict[str, str]:
    """Return the environment variables that pass the fence to a job.

    ``cluster_id`` is empty if it is unknown.
    """
    origin = {"fence": fence, "servers": ",".join(connection.servers), "cluster_id": cluster_id}
    return {FENCE_VARIABLE: fence, ORIGIN_VARIABLE: json.dumps(origin)}


def is_for_another_cluster(fence: str, ours: ChosenCluster, ask_cluster_id: Callable[[], str]) -> bool:
    """Return whether an inherited fence is known to belong to another cluster. If so, warn."""
    from minicloud.client.servers import share_a_server

    try:
        origin = json.loads(os.environ.get(ORIGIN_VARIABLE, ""))
        servers, cluster_id = str(origin["servers"]), origin["cluster_id"]
        if origin["fence"] != fence or not cluster_id or share_a_server(ours.servers, [servers]):
            return False
    except (ValueError, LookupError, TypeError, RecursionError):
        # The variables were not set by ``cloudctl lock``.
        return False
    if ask_cluster_id() in (cluster_id, ""):
        return False
    warning = f"the lock is in the cluster at {servers}, so its fence does not guard this write to {ours.cluster_name}"
    output.write_message(f"cloudctl: Warning: {printable(warning)}.")
    return True
