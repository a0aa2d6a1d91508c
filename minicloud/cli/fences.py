"""The fence that ``cloudctl lock`` hands to its job. A fence is valid only in the lock's cluster.

If the job writes to another cluster, the write must go without the fence. A different address does
not prove that it is another cluster, because one cluster can have many addresses. So we compare the
ids of the clusters. If an id is unknown, we send the fence: a wrong fence only gets a write
refused, but a missing one lets two jobs write.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable

from minicloud.cli.display import output
from minicloud.cli.options import FENCE_VARIABLE, share_a_server
from minicloud.common.text import printable
from minicloud.inputs.connection import ChosenCluster

ORIGIN_VARIABLE = "CLOUDCTL_FENCE_ORIGIN"
"""A JSON object with the ``fence``, and the ``servers`` and the ``cluster_id`` of its lock."""


def fence_variables(fence: str, connection: ChosenCluster, cluster_id: str) -> dict[str, str]:
    """Return the variables for a job. ``cluster_id`` is empty if it is unknown."""
    origin = {"fence": fence, "servers": ",".join(connection.servers), "cluster_id": cluster_id}
    return {FENCE_VARIABLE: fence, ORIGIN_VARIABLE: json.dumps(origin)}


def is_for_another_cluster(fence: str, ours: ChosenCluster, ask_cluster_id: Callable[[], str]) -> bool:
    """Return whether an inherited fence is known to belong to another cluster. If so, warn."""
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
