"""Pairs of keys are written in transactions while leaders are killed, and a mirror never shows half a pair. Real processes."""

import pytest

from tests.support.cluster import cluster_in
from tests.support.pairs import check_mirror_through_kills


@pytest.mark.parametrize("value_bytes", [10, 70_000], ids=["small", "a pair in several pieces"])
def test_a_mirror_never_shows_half_a_pair(tmp_path, value_bytes):
    with cluster_in(tmp_path) as cluster:
        check_mirror_through_kills(cluster, kills=3, value_bytes=value_bytes)
