"""All kinds of faults."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from tests.sim.fault_kinds import clusters, disks, links, machines, members, processes
from tests.sim.fault_kinds.targets import Undo

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.run import Run

FAULTS: dict[str, Callable[[Run, Fault], Undo]] = {
    function.__name__: function
    for function in (
        processes.kill,
        processes.power,
        processes.kill_all,
        processes.blackout,
        processes.crash_point,
        processes.stop,
        processes.end_gracefully,
        processes.leap,
        disks.slow_disk,
        disks.sync_error,
        disks.disk_full,
        disks.flipped_bit,
        disks.lost_tail,
        disks.wiped_disk,
        disks.wiped_founder,
        disks.exchanged_disks,
        disks.other_cluster,
        clusters.wiped_minority,
        clusters.wiped_without_join_url,
        clusters.recovered_by_mistake,
        links.cut_one_way,
        links.isolate,
        links.split,
        links.reset_links,
        links.forged_line,
        links.unreliable_links,
        links.slow_links,
        links.answers_lost,
        members.add_member,
        members.add_learner,
        members.remove_member,
        members.rejoin,
        members.transfer,
        machines.copied_folder,
        machines.old_copy,
        machines.permuted_addresses,
    )
}
"""By name. Seeds depend on the order."""
