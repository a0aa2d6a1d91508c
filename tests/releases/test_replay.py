"""Entries of format 6 apply exactly as in release 0.4: the same outcomes, the same changes, and the same snapshots."""

import gzip
import json

import pytest

from tests.releases.replaying import RECORDING, digests

LOGS = ("ample", "tight", "very tight", "many keys")


def recorded(name):
    return json.loads(gzip.decompress(RECORDING.read_bytes()))[name]


@pytest.mark.thorough
@pytest.mark.parametrize("name", LOGS)
@pytest.mark.parametrize("reload_every", [0, 7], ids=["from the log", "from snapshots"])
def test_entries_of_format_6_apply_as_they_did(name, reload_every):
    log = recorded(name)
    found = digests(log["entries"], reload_every)
    for entry, digest, expected in zip(log["entries"], found, log["digests"], strict=True):
        assert digest == expected, entry[:500]


def test_the_first_entries_of_a_log_apply_as_they_did():
    log = recorded("ample")
    assert list(digests(log["entries"][:60])) == log["digests"][:60]
