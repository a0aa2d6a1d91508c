"""Plays the steps of a story on a cluster and its archive, and remembers the truth.

A step that makes no sense at its moment does nothing, so any part of a story is a story, too.
"""

from __future__ import annotations

from itertools import count
from random import Random

from attrs import evolve, frozen

from minicloud.kv import commands
from minicloud.raft.configuration import Configuration, Member
from minicloud.raft.entries import Entry, EntryKind
from minicloud.wire.handshake import FORMAT
from tests.sim.archives.machine import DataDirectory, Machine
from tests.support.audit_archives import MIDNIGHT_MS
from tests.support.memory_files import MemoryFiles

FOLDER = "shop/"
KEY = "shop/password"
TOKEN = "bob"

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS

CLOCK_ERRORS_MS = (0, 0, 0, 7 * MINUTE_MS, -7 * MINUTE_MS, 30 * HOUR_MS, -30 * HOUR_MS, 400 * DAY_MS, -400 * DAY_MS)


@frozen
class Change:
    era: int
    revision: int
    real_ms: int
    clock_ms: int
    """The leader's time. No two changes have the same."""
    names: tuple[str, ...]
    """The key, token or member of each line."""
    ended_directory: str | None = None


@frozen
class Image:
    data: DataDirectory
    files: MemoryFiles


class World:
    def __init__(self, size: int, max_bytes: int | None, *, copies_last_access: bool) -> None:
        self.real_ms = MIDNIGHT_MS
        self.machines = [Machine(f"n{number}", lambda: self.real_ms, max_bytes) for number in range(1, size + 1)]
        self.archive: dict[str, dict[str, bytes]] = {machine.name: {} for machine in self.machines}
        self.copies: list[tuple[str, dict[str, bytes]]] = []
        """Each copy's node, and the files that it has found."""
        self.last_copy_ms: dict[str, int] = {}
        self.entries: list[Entry] = []
        self.changes: list[Change] = []
        """These include the changes that a restore has undone."""
        self.seen_revisions: dict[str, int] = {}
        """The value that each reader has got. Each read has an author of its own."""
        self.token_existed: dict[int, bool] = {}
        """Whether the cluster had TOKEN at the time after each step."""
        self.damaged_lines: set[bytes] = set()
        self.era = 0
        """How often the whole cluster has gone back to an image."""
        self.has_wrong_clocks = False
        self._copies_last_access = copies_last_access
        self._configuration = Configuration((), FORMAT)
        self._configurations: list[tuple[int, Configuration]] = []
        self._images: dict[str, Image] = {}
        self._image_of_all: tuple[list[Entry], Configuration, dict[str, Image]] | None = None
        self._numbers = count(1)
        self._term = 1
        self._random = Random(0)

    def begin(self) -> None:
        for machine in self.machines:
            machine.start()
        members = [Member(each.name, "raft", "http", instance_id=each.data.id) for each in self.machines]
        names = tuple(each.name for each in self.machines)
        self._configure(self.machines[0], Configuration(members, FORMAT), names)
        self._settle()

    def play(self, kind: str, node: int, pause_ms: int, seed: int) -> None:
        self._random = Random(seed)
        self.real_ms += pause_ms
        self._settle()
        getattr(self, kind)(self.machines[node % len(self.machines)])
        self._settle()
        if leader := self._leader():
            self.token_existed[self.real_ms] = leader.store.tokens.get(TOKEN) is not None

    def was_member(self, name: str, real_ms: int) -> bool:
        before = [configuration for time_ms, configuration in self._configurations if time_ms <= real_ms]
        return before[-1].get(name) is not None

    # The cluster

    def _tick(self) -> None:
        """An odd length keeps a wrong clock from giving two events the same time."""
        self.real_ms += 1009

    def _is_member(self, machine: Machine) -> bool:
        return self._configuration.names_instance(machine.name, machine.data.id)

    def _leader(self, besides: Machine | None = None) -> Machine | None:
        able = [each for each in self.machines if each.is_running and self._is_member(each) and each is not besides]
        return self._random.choice(able) if able else None

    def _settle(self) -> None:
        """Let a second pass, in which the cluster takes new data directories, and the nodes catch up and write."""
        self._tick()
        for machine in self.machines:
            member = self._configuration.get(machine.name)
            if machine.is_running and member and not self._is_member(machine) and (leader := self._leader()):
                self._join(leader, machine, member.instance_id)
        for machine in self.machines:
            if machine.is_running and self._is_member(machine):
                lag = len(self.entries) - len(machine.data.entries)
                machine.catch_up(self.entries, by_snapshot=lag > 1 and self._random.random() < 0.5)
            machine.write()
        self._tick()

    def _join(self, leader: Machine, machine: Machine, old_id: str | None) -> None:
        member = Member(machine.name, "raft", "http", instance_id=machine.data.id)
        self._configure(leader, self._configuration.with_member(member), (machine.name,), old_id)

    def _configure(self, leader: Machine, new: Configuration, names: tuple[str, ...], ended: str | None = None) -> None:
        self._tick()
        self._configuration = evolve(new, by="(cluster)", time_ms=leader.clock_ms())
        self._configurations.append((self.real_ms, new))
        index = len(self.entries) + 1
        self.entries.append(Entry(self._term, index, kind=EntryKind.CONFIGURATION, configuration=self._configuration))
        self.changes.append(Change(self.era, index, self.real_ms, leader.clock_ms(), names, ended))

    def _submit(self, command: commands.Command, *names: str) -> None:
        if leader := self._leader():
            stamped = commands.Stamped(command, leader.clock_ms(), "ann", format=FORMAT)
            self.entries.append(Entry(self._term, len(self.entries) + 1, stamped))
            if names:
                self.changes.append(Change(self.era, len(self.entries), self.real_ms, leader.clock_ms(), names))

    def _new_id(self, machine: Machine) -> str:
        return f"{machine.name}-{next(self._numbers)}"

    # Steps of clients

    def put(self, _machine: Machine) -> None:
        self._submit(commands.Put(KEY, b"%d" % next(self._numbers)), KEY)

    def put_many(self, _machine: Machine) -> None:
        """In small files, one revision then spans several of them."""
        keys = [f"{FOLDER}{next(self._numbers)}" for _ in range(self._random.choice((2, 9)))]
        self._submit(commands.PutMany(tuple((key, b"1", 0) for key in keys)), *keys)

    def create_or_revoke_token(self, _machine: Machine) -> None:
        if leader := self._leader():
            exists = leader.store.tokens.get(TOKEN) is not None
            self._submit(commands.RevokeToken(TOKEN) if exists else commands.CreateToken(TOKEN, bytes(32)), TOKEN)

    def use_a_revision(self, _machine: Machine) -> None:
        self._submit(commands.GrantLease(DAY_MS))

    def read(self, machine: Machine) -> None:
        if machine.is_running:
            fields = {"by": f"reader{next(self._numbers)}", "address": "10.0.0.7", "action": "read", "key": KEY}
            record = machine.store.get(KEY)
            if record is not None:
                self.seen_revisions[fields["by"]] = record.revision
            machine.read(fields | {"revision": record.revision if record else 0})

    # Steps of a node's life

    def start(self, machine: Machine) -> None:
        if not machine.is_running:
            machine.start()

    def stop(self, machine: Machine) -> None:
        if machine.is_running and self._random.random() < 0.3:
            machine.take_snapshot()
        machine.stop()

    def restart(self, machine: Machine) -> None:
        self.stop(machine)
        self._settle()
        machine.start()

    def run_without_audit_log(self, machine: Machine) -> None:
        self.stop(machine)
        self._settle()
        machine.start(is_audited=False)
        self._settle()
        self.read(machine)

    def crash(self, machine: Machine) -> None:
        """The read before it is lost, unless the last round gets far enough."""
        self.read(machine)
        machine.crash(self._random)

    def set_clock(self, machine: Machine) -> None:
        machine.clock_error_ms = self._random.choice(CLOCK_ERRORS_MS)
        self.has_wrong_clocks |= bool(machine.clock_error_ms)

    def remove(self, machine: Machine) -> None:
        """A running node learns of its removal, unless it is cut off."""
        member = self._configuration.get(machine.name)
        if member and (leader := self._leader(besides=machine)):
            self._configure(leader, self._configuration.without(machine.name), (machine.name,), member.instance_id)
            self._tick()
            if machine.audit is not None and self._random.random() < 0.7:
                machine.audit.note_membership(is_removed=True)

    def add_again(self, machine: Machine) -> None:
        if self._configuration.get(machine.name) is None and (leader := self._leader()):
            self.start(machine)
            self._join(leader, machine, None)
            if machine.audit is not None:
                machine.audit.note_membership(is_removed=False)
                machine.write()

    # Steps that lose directories. The node starts again, unless it was down.

    def lose_machine(self, machine: Machine) -> None:
        if self._leader(besides=machine):
            self._exchange(machine, DataDirectory(self._new_id(machine)), MemoryFiles())

    def lose_data_directory(self, machine: Machine) -> None:
        if self._leader(besides=machine):
            self._exchange(machine, data=DataDirectory(self._new_id(machine)))

    def lose_audit_directory(self, machine: Machine) -> None:
        self._exchange(machine, files=MemoryFiles())

    def take_image(self, machine: Machine) -> None:
        self._images[machine.name] = Image(machine.data, machine.files.clone())

    def restore_image(self, machine: Machine) -> None:
        """The cluster may notice that the data directory is a copy. The running node then gets a new id."""
        if (image := self._images.get(machine.name)) is None:
            return
        if self._leader(besides=machine) is None or self.entries[: len(image.data.entries)] != list(image.data.entries):
            self._exchange(machine, files=image.files.clone())
            return
        is_noticed = image.data.id != machine.data.id or self._random.random() < 0.5
        self._exchange(machine, image.data, image.files.clone())
        if is_noticed:
            self._tick()
            machine.data = evolve(machine.data, id=self._new_id(machine))
            machine.write()

    def take_image_of_all(self, _machine: Machine) -> None:
        images = {each.name: Image(each.data, each.files.clone()) for each in self.machines}
        self._image_of_all = list(self.entries), self._configuration, images

    def restore_image_of_all(self, _machine: Machine) -> None:
        """The audit directories are either in the images, or on other disks."""
        if self._image_of_all is None:
            return
        entries, self._configuration, images = self._image_of_all
        self._configurations.append((self.real_ms, self._configuration))
        self.entries = list(entries)
        self._term += 2 + next(self._numbers)
        self.era += 1
        has_audit_directories = self._random.random() < 0.7
        for machine in self.machines:
            image = images[machine.name]
            self._exchange(machine, image.data, image.files.clone() if has_audit_directories else None)
        self.entries.append(Entry(self._term, len(self.entries) + 1, kind=EntryKind.NO_OP))

    def _exchange(self, machine: Machine, data: DataDirectory | None = None, files: MemoryFiles | None = None) -> None:
        was_running = machine.is_running
        if was_running and self._random.random() < 0.3:  # as the manual says
            machine.stop()
            self.copy(machine)
        elif was_running:
            self.read(machine)
            machine.write()
            machine.crash(self._random)
        self.real_ms += MINUTE_MS
        machine.data, machine.files = data or machine.data, files or machine.files
        if was_running:
            machine.start()

    # Steps of the archive

    def copy(self, machine: Machine) -> None:
        """Do what ``copy-audit-log.sh`` does: keep each file that is replaced."""
        self.last_copy_ms[machine.name] = self.real_ms
        wanted = [name for name in machine.files.list("") if ".jsonl" in name]
        self.copies.append((machine.name, {name: machine.files.content(name) for name in wanted}))
        if self._copies_last_access and machine.files.has("last-access"):
            wanted.append("last-access")
        directory = self.archive[machine.name]
        for name in wanted:
            content = machine.files.content(name)
            if directory.get(name, content) != content:
                directory[f"{name}.{next(self._numbers)}"] = directory[name]
            directory[name] = content

    def copy_all(self, _machine: Machine) -> None:
        for machine in self.machines:
            self.copy(machine)

    def damage_a_line(self, machine: Machine) -> None:
        directory = self.archive[machine.name]
        if names := [name for name, content in directory.items() if ".jsonl" in name and content.count(b"\n") > 1]:
            name = self._random.choice(names)
            *lines, rest = directory[name].split(b"\n")
            number = self._random.randrange(len(lines))
            self.damaged_lines.add(lines[number])
            lines[number] = b"damaged"
            directory[name] = b"\n".join([*lines, rest])

    def lose_rotated_accesses(self, machine: Machine) -> None:
        self._lose_rotated_file(machine, "access")

    def lose_rotated_changes(self, machine: Machine) -> None:
        for each in self.machines if self._random.random() < 0.5 else [machine]:
            self._lose_rotated_file(each, "changes")

    def _lose_rotated_file(self, machine: Machine, stem: str) -> None:
        """The choice must not depend on the random part of the names."""
        directory = self.archive[machine.name]
        names = dict.fromkeys(name for name in [*directory, *machine.files.list("")] if name.startswith(f"{stem}-"))
        if names:
            name = self._random.choice(list(names))
            directory.pop(name, None)
            if machine.files.has(name):
                machine.files.lose(name)
