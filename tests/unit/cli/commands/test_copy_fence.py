"""``copy`` and ``move`` write only while the lock in ``--fence`` is held."""

import pytest

from minicloud.cli import exits


@pytest.mark.parametrize("command", ["copy", "move"])
def test_only_the_holder_of_the_lock_writes(cloudctl, world, command):
    world.put("source", b"1")
    held_since = world.put("lock?ttl=1h")

    refused = cloudctl(command, "source", "target", "--yes", "--fence", f"lock:{held_since - 1}")
    assert refused.status == exits.CONFLICT
    assert (world.value("source"), world.value("target")) == (b"1", None)

    done = cloudctl(command, "source", "target", "--yes", "--fence", f"lock:{held_since}")
    assert (done.status, world.value("target")) == (exits.OK, b"1")
