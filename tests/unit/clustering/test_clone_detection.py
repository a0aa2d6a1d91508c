"""The record that keeps a copied data folder or a duplicate process out of the cluster."""

import json

import msgspec

from minicloud.clustering.clone_detection import Exclusion

WRITTEN_BY_0_7 = b'{"problem":"It stays out.","cluster_id":"c1","position":[3,17],"is_twin":true}'


def test_a_duplicate_that_release_0_7_has_recorded_is_still_a_duplicate():
    assert msgspec.json.decode(WRITTEN_BY_0_7, type=Exclusion).is_duplicate


def test_a_duplicate_is_recorded_as_release_0_7_reads_it():
    record = Exclusion("It stays out.", "c1", (3, 17), is_duplicate=True)
    assert json.loads(msgspec.json.encode(record)) == json.loads(WRITTEN_BY_0_7)
