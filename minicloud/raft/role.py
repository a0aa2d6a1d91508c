"""The roles of a server (paper, figure 4; for the pre-candidate: thesis, section 9.6)."""

from __future__ import annotations

import enum


class Role(enum.Enum):
    """A learner is a follower, too: the configuration says which members are voters."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"  # Asks whether others would vote for it, before it starts a new term.
    CANDIDATE = "candidate"
    LEADER = "leader"
