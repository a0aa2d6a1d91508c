"""Turns a store into the payloads of a snapshot (see ``wire.snapshots``), and back."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from minicloud.kv.builder import StoreBuilder
from minicloud.kv.history.versions import HistoryHead
from minicloud.kv.store import Store
from minicloud.kv.ttl_clock import Checkpoint
from minicloud.kv.views import FrozenView, SavedPart
from minicloud.storage.errors import Damaged
from minicloud.storage.storage import Storage
from minicloud.wire.errors import WireError
from minicloud.wire.snapshots import (
    SnapshotFooter,
    SnapshotItems,
    SnapshotOthers,
    SnapshotOutcomes,
    SnapshotStaged,
    decode_snapshot_payload,
    encode_clock,
    encode_history,
    encode_items,
    encode_others,
    encode_outcomes,
    encode_snapshot_footer,
    encode_staged,
)


def payloads_of(view: FrozenView) -> Iterator[bytes]:
    """Yield the payloads that follow a snapshot's header. Each takes about a millisecond to encode.

    Only a snapshot finds out which starts of the TTL clock no key uses. So this function also drops
    those starts from the store's own clock.
    """
    other_count = len(view.others)
    while others := view.next_others():
        yield encode_others(others)
    while records := view.next_records():
        yield encode_items(records)
    if view.history is not None:
        yield encode_history(view.history.head)
        yield from map(encode_history, view.history.parts())
    yield from map(encode_clock, view.clock_parts())
    if view.clock is not None:
        view.clock.drop_unused_starts()
    outcome_count = 0
    while outcomes := view.next_outcomes():
        yield encode_outcomes(outcomes)
        outcome_count += len(outcomes)
    staged_count = 0
    if view.staged is not None:
        yield encode_staged(view.restore_id, {})
        while records := view.staged.next_records():
            yield encode_staged(view.restore_id, records)
        staged_count = view.staged.count
    key_histories = 0 if view.history is None else view.history.count
    footer = SnapshotFooter(view.count, outcome_count, staged_count, view.revision_offset, other_count, key_histories)
    yield encode_snapshot_footer(footer)


class RestoredStore:
    def __init__(self) -> None:
        self._builder = StoreBuilder()
        self._items = 0
        self._outcomes = 0
        self._staged = 0
        self._others = 0
        self._footer: SnapshotFooter | None = None

    def add(self, payload: bytes) -> None:
        """Raises ValueError if the payload is invalid."""
        part = decode_snapshot_payload(payload)
        if isinstance(part, SnapshotItems):
            self._builder.add(part.records)
            self._items += len(part.records)
        elif isinstance(part, SnapshotOutcomes):
            self._builder.remember(part.outcomes)
            self._outcomes += len(part.outcomes)
        elif isinstance(part, SnapshotStaged):
            self._builder.stage(part.restore_id, part.records)
            self._staged += len(part.records)
        elif isinstance(part, SnapshotOthers):
            self._builder.add_others(part.others)
            self._others += len(part.others)
        elif isinstance(part, HistoryHead):
            self._builder.history.load(part)
        elif isinstance(part, SavedPart):
            self._builder.add_history(part)
        elif isinstance(part, Checkpoint):
            self._builder.clock.load(part)
        elif isinstance(part, SnapshotFooter):
            self._footer = replace(part, revision_offset=0)
            self._builder.offset_revisions(part.revision_offset)
        else:
            raise WireError("snapshot payload: a second header")

    def free_in_steps(self) -> Iterator[None]:
        return self._builder.free_in_steps()

    def finish(self, applied_index: int) -> Store:
        """Raises ValueError if the snapshot is incomplete."""
        key_histories = self._builder.history.key_count
        found = SnapshotFooter(
            self._items, self._outcomes, self._staged, others=self._others, key_histories=key_histories
        )
        if self._footer != found:
            raise ValueError(f"the snapshot has {found}, its footer says {self._footer}")
        return self._builder.finish(applied_index)


def load_newest(storage: Storage) -> Store:
    """Return the store of the newest snapshot, or an empty store if there is none. This blocks.

    Raises Damaged, StorageFailed, or DiskUnavailable if too many files are open or the file may not
    be read.
    """
    source = storage.open_snapshot()
    if source is None:
        return Store()
    try:
        restored = RestoredStore()
        for payload in source.records():
            restored.add(payload)
        return restored.finish(source.meta.index)
    except ValueError as error:
        raise Damaged(f"the snapshot at index {source.meta.index}", 0, str(error)) from None
    finally:
        source.close()
