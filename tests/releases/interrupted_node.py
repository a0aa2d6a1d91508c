"""A node of the release in PYTHONPATH that does only the first step of a large ``forget``, as if it had died right after it.

Run it as a script, with the arguments of ``twist``. A normal node does the other steps within milliseconds, which is too soon
for a snapshot or a kill. The patched names are those of release 0.24; earlier releases have other names.
"""

import runpy
from math import inf


def replace(owner: object, name: str, value: object) -> None:
    """Patch a name. If a later release has moved it, a plain assignment would silently do nothing."""
    assert hasattr(owner, name), f"this release has no {name} in {owner}: update {__file__}"
    setattr(owner, name, value)


def hold_back_later_steps() -> None:
    from minicloud.http.problems import Code
    from minicloud.node.writes.timestamps import Timestamper
    from minicloud.web.routes import retention

    def refuse() -> None:
        raise Code.OUTCOME_UNKNOWN("the later steps are held back")

    replace(retention, "CompactHistory", refuse)  # The request proposes the steps,
    replace(Timestamper, "tick", lambda *arguments: None)  # and so does the leader at each tick.


def snapshot_only_by_count() -> None:
    """Keep the second part of the recording in the log, however long it takes to write."""
    from minicloud.node.snapshots import clean_ups, snapshots

    replace(clean_ups, "FORGET_S", inf)
    replace(snapshots, "MIN_LOG_BYTES", inf)


if __name__ == "__main__":
    hold_back_later_steps()
    snapshot_only_by_count()
    runpy.run_module("twisted", run_name="__main__")
