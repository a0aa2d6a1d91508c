"""Turns a repeated listing into the changes that a watch has missed.

A watch with ``initial=True`` begins with a *listing*: a ``put`` event for each current key,
followed by a ``synced`` event. If the watch later cannot resume after a broken connection, it
requests a new listing. The *known* keys are those that the program has already been told about. The
program gets only the differences between the known keys and the new listing:

===============  ================  ================
known            listed again      the program gets
===============  ================  ================
a at revision 3  a at revision 3   nothing
b at revision 4  b at revision 9   a put of b
c at revision 5                    a delete of c
===============  ================  ================
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import define, evolve, field

from minicloud.client.results import WatchEvent


@define
class KnownKeys:
    """The keys that a watch with ``initial`` has reported."""

    _revisions: dict[str, int] = field(factory=dict)  # The last reported revision of each key.
    _cluster_id: str = ""
    # The known keys that have not appeared in the new listing yet. None outside a listing.
    _missing: dict[str, int] | None = None
    # The known keys that were reported by a previous cluster. Their revisions cannot be compared,
    # because the same revision may have another value in the new cluster.
    _foreign: set[str] = field(factory=set)
    _was_synced: bool = False  # The program gets a ``synced`` event only for the first listing.
    # The latest event of a repeated listing, held back until we know whether it is the last one.
    _held: WatchEvent | None = None

    def begin_listing(self, cluster_id: str) -> None:
        self._missing = dict(self._revisions)
        if cluster_id != self._cluster_id:
            self._cluster_id = cluster_id
            self._foreign = set(self._revisions)

    def events_for(self, event: WatchEvent) -> Iterator[WatchEvent]:
        """Turn a received event into zero or more events for the program."""
        if self._missing is None:
            self._record(event)
            yield event
        elif event.kind == "synced":
            yield from self._end_listing(self._missing, event)
        else:
            self._missing.pop(event.key, None)
            is_new = self._revisions.get(event.key) != event.revision or event.key in self._foreign
            self._foreign.discard(event.key)
            self._record(event)
            if is_new:
                yield from self._difference(event)

    def _record(self, event: WatchEvent) -> None:
        if event.kind == "put":
            self._revisions[event.key] = event.revision
        else:
            self._revisions.pop(event.key, None)

    def _end_listing(self, missing: dict[str, int], synced: WatchEvent) -> Iterator[WatchEvent]:
        """End the listing, and yield a ``delete`` for each known key that it did not contain."""
        for key, previous in missing.items():
            del self._revisions[key]
            document = {"key": key, "revision": synced.revision, "previous_revision": previous}
            deleted = WatchEvent("delete", key, None, synced.revision, previous, document=document, ends_revision=False)
            yield from self._difference(deleted)
        self._missing = None
        self._foreign = set()
        if not self._was_synced:
            self._was_synced = True
            yield synced
        elif self._held is not None:
            yield evolve(self._held, ends_revision=True)
            self._held = None

    def _difference(self, event: WatchEvent) -> Iterator[WatchEvent]:
        if not self._was_synced:
            yield event
            return
        # The program gets no ``synced`` event for a repeated listing. Instead, the last difference
        # gets ``ends_revision``, so hold each difference back until the next one arrives.
        if self._held is not None:
            yield self._held
        self._held = event
