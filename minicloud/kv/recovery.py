"""What ``cloudctl recover`` makes of each key. See ``Store.recover``."""

from __future__ import annotations

from msgspec.structs import replace

from minicloud.kv.records import Record, author_of, extras_of, is_permanent, with_extras
from minicloud.kv.ttl_clock import TtlClock


def recovered(record: Record, revision: int, time_ms: int, clock: TtlClock) -> Record | None:
    """Return a key's record after a recovery at ``revision``; None if the key is deleted.

    A recovery may lose writes, so any key may fall back to an older value. The new revision makes
    clients notice that as a change.

    The lost writes may also have ended any lock or lease, so all of them end. A key with only a ttl
    stays. But it may serve as a lock, so it gets a new ``create_revision``, which no fence has.
    A ttl cannot be older than its key, so the remaining time becomes a new ttl.
    """
    extras = extras_of(record)
    if extras.ticket or (extras.lease and extras.hold != "release"):
        return None
    create_revision = record.create_revision if is_permanent(record) else revision
    if record.ttl_ms:
        start_ms = clock.start_ms(record.ttl_revision)
        passed_ms = 0 if start_ms is None else max(0, clock.now_ms - start_ms)
        record = replace(record, ttl_ms=max(1, record.ttl_ms - passed_ms), ttl_revision=revision)
    author = author_of(None, keys=0) if time_ms else None  # A snapshot keeps no time without an author.
    record = replace(record, revision=revision, create_revision=create_revision, time_ms=time_ms, author=author)
    return with_extras(record, replace(extras, lease=0, hold="")) if extras.lease else record
