"""Gives a real node data that the others lack."""

from contextlib import closing

from msgspec.structs import replace

from minicloud.kv.commands import Command
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.storage import Storage
from tests.support.cluster import Cluster


def write_on_one_node(cluster: Cluster, name: str, *commands: Command) -> None:
    """Log some entries that change nothing, and replace them by ``commands`` in one node's log."""
    node = cluster.members[name]
    indexes = [node.succeed("DELETE", "/kv/absent?forward").json()["revision"] for _ in commands]
    cluster.wait_caught_up()
    node.kill()
    replacements = dict(zip(indexes, commands, strict=True))
    with closing(
        Storage.open(RealFiles(cluster.data(name)), node_id=name, new_instance_id=str, keys=NO_KEYS)
    ) as storage:
        for entry in storage.recovered.entries:
            command = replacements.get(entry.index)
            storage.append([entry if command is None else replace(entry, data=replace(entry.data, command=command))])
        storage.sync()
    node.start().wait_ready()
