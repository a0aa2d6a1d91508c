"""The request with which a node or an operator asks the leader to add or update a member."""

from __future__ import annotations

from typing import Literal, TypeAlias

from attrs import frozen

# Restricts a join request that a node sends automatically. The request then cannot add a node back
# that an operator has removed. ``move``: only record new addresses, and only if that data folder is
# a member. ``replace``: only give a member a new data folder.
JoinLimit: TypeAlias = Literal["", "move", "replace"]


@frozen
class JoinRequest:
    node_id: str
    raft_addr: str
    http_addr: str
    voter: bool = True  # Whether to make the node a voter once it has caught up.
    instance_id: str = ""  # Id of the node's data folder; empty if unknown.
    # Id of the cluster that the data folder belongs to. Empty if there is none or it is unknown.
    cluster_id: str = ""
    only: JoinLimit = ""

    @property
    def is_from_operator(self) -> bool:
        """Whether an operator asks on the node's behalf. A node itself sends its instance id."""
        return not self.instance_id
