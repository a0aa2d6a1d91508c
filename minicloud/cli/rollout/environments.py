"""Notices when two environments, such as staging and production, share a service's name. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from minicloud.cli.settings.versions import listed
from minicloud.client.services.records import InstanceRecord, InstanceState


def mix_up_warning(records: Iterable[InstanceRecord], own_prefixes: Sequence[str] = ()) -> str:
    """Return a warning if two running instances have no prefix in common, and "" otherwise.

    ``own_prefixes`` are those of the caller, if it is an instance whose record is not included.
    """
    groups = {frozenset(record.prefixes) for record in records if record.state is not InstanceState.STOPPED}
    if own_prefixes:
        groups.add(frozenset(own_prefixes))
    unrelated = [" + ".join(sorted(group)) for group in groups if any(map(group.isdisjoint, groups))]
    if len(unrelated) < 2:
        return ""
    return (
        f"some instances of this service have no prefix in common: {listed(unrelated)}. They wait for each other, "
        "and all count for --expect. Give each environment its own name in --service."
    )
