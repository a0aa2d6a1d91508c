"""How far a watch has got in a cluster's changes. A new connection continues from there."""

from __future__ import annotations

from attrs import define


@define
class WatchPosition:
    """The progress of a watch, which outlasts its connections."""

    last_id: str  # The id of the last event. Empty if there is none yet.
    # Whether a listing of the current keys is in progress, or due on the next connection. The
    # ``synced`` event ends the listing.
    is_listing: bool
    cluster_id: str = ""  # The id of the cluster that the events come from. Empty until a node has reported it.

    @property
    def resume_id(self) -> str:
        """The event id after which a new connection resumes. Empty if it does not resume."""
        return "" if self.is_listing else self.last_id

    @property
    def passed_revision(self) -> int:
        """The revision of the last event id, if all its events have arrived. Otherwise 0."""
        return int(self.last_id) if not self.is_listing and self.last_id.isdecimal() else 0

    @property
    def is_between_revisions(self) -> bool:
        """An event id such as ``17.2`` has a dot if more events of its revision may follow."""
        return not self.is_listing and "." not in self.last_id

    def is_beyond(self, revision: int) -> bool:
        own = self.last_id.partition(".")[0]
        return own.isascii() and own.isdigit() and int(own) > revision

    def can_resume_in(self, cluster_id: str) -> bool:
        """Return False if the watch would resume with an event id from a different cluster."""
        is_other_cluster = bool(cluster_id and self.cluster_id) and cluster_id != self.cluster_id
        return self.is_listing or not is_other_cluster
