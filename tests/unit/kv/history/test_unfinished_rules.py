"""A changed rule holds at once, also for the keys that its steps have not reached yet."""

import pytest

from minicloud.kv.commands import CompactHistory, Put, PutMany, SetRule, Stamped
from minicloud.kv.history import recording
from minicloud.kv.history.reads import versions_of
from minicloud.kv.store import Store
from minicloud.wire.handshake import FORMAT

WRITES = {
    "alone": Put("app/last", b"3"),
    "with others": PutMany((("app/last", b"3", 0), ("other", b"3", 0))),
}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_a_write_keeps_what_an_unfinished_rule_promises(monkeypatch, write):
    monkeypatch.setattr(recording, "MAX_STEP_VERSIONS", 1)
    store = Store(applied_index=1)
    store.history.enable()

    def run(command):
        store.apply(store.applied_index + 1, Stamped(command, 1, format=FORMAT))

    run(SetRule("", versions=1, age_ms=0))
    for value in (b"1", b"2"):
        run(Put("app/first", value))
        run(Put("app/last", value))
    run(SetRule("app/", versions=5, age_ms=0))
    run(write)
    assert store.history.has_work, "the rule has reached only the first key"
    while store.history.has_work:
        run(CompactHistory())
    assert [version.value for version in versions_of(store, "app/last")] == [b"3", b"2", b"1"]
