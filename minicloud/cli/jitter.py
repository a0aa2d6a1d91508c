"""Random pauses, so that the instances of a large service do not send their requests together."""

from __future__ import annotations

import random

RETRY_S = 2.0  # The mean pause after a request has failed.


def between(shortest_s: float, longest_s: float) -> float:
    return random.uniform(shortest_s, longest_s)


def retry_pause_s() -> float:
    return between(0.5 * RETRY_S, 1.5 * RETRY_S)
