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


def test_the_recording_tells_format_6_from_format_7():
    log = recorded("ample")
    first, *others = log["entries"][:60]
    assert list(digests([first, *others])) == log["digests"][:60]
    upgraded = first.replace('"time_ms"', '"format": 7, "time_ms"')
    assert list(digests([upgraded, *others]))[-1] != log["digests"][59]
