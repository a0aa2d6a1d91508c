"""Refuses a feature until all members have the format that it needs."""

from __future__ import annotations

from minicloud.http.problems import Code
from minicloud.node.node import Node
from minicloud.web.reading import confirmed


async def require_format(node: Node, format: int, feature: str, timeout_s: float) -> None:
    """Raise a Problem that names each member that holds up the switch to this format.

    Call it before a request is passed on to the leader, which may be too old to know the feature.
    """
    if node.cluster_format < format:
        await confirmed(node, timeout_s)  # This node may not have heard of the switch yet.
    check_format(node, format, feature)


def check_format(node: Node, format: int, feature: str) -> None:
    """Like :func:`require_format`, for the leader."""
    if node.cluster_format >= format:
        return
    obstacles = [
        f"{node_id} is down" if newest is None else f"{node_id} runs an older version"
        for node_id, newest in node.formats_of_others().items()
        if newest is None or newest < format
    ]
    if not obstacles:
        raise Code.NOT_CAUGHT_UP("The cluster is about to finish its upgrade; try again.")
    raise Code.UPGRADE_NEEDED(
        f"{feature} works once all members have run this version together, but {', and '.join(obstacles)}. "
        "Nothing was changed."
    )
