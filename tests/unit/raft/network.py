"""Several consensus cores with simulated disks on one simulated network: deterministic, and checked after every step.

The driver here carries out a Ready in the order of its fields, like the node's driver, and can crash between any two. A
restart finds only what is on the ``RaftDisk``.
"""

from __future__ import annotations

import ast
import random
from collections.abc import Callable, Iterable, Sequence

from attrs import Factory, define, frozen

from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.raft.core import Raft
from minicloud.raft.entries import Entry, EntryKind, HardState, SnapshotMeta
from minicloud.raft.messages import InstallSnapshot, InstallSnapshotReply, Message, TimeoutNow, VoteReply
from minicloud.raft.progress import Mode
from minicloud.raft.ready import Ready, ReceivedChunk
from minicloud.raft.role import Role
from minicloud.raft.settings import RaftSettings

SETTINGS = RaftSettings(
    election_timeout_ticks=(10, 20),
    heartbeat_ticks=2,
    link_loss_delay_ticks=(1, 3),
    max_append_bytes=600,
    max_inflight_bytes=2400,
    max_inflight_messages=4,
    max_apply_entries=3,
)
ELECTION_TICKS = SETTINGS.election_timeout_ticks[0]
LONG_ELECTION_TICKS = SETTINGS.election_timeout_ticks[1]
MAX_ROUNDS = 500
"""Limit on consecutive Readies. ``settle`` delivers at most ten times as many messages. More would be an endless loop."""
RESEND_TICKS = 3 * ELECTION_TICKS
"""The driver repeats an unacknowledged snapshot after this time."""

State = tuple[tuple[int, bytes], ...]
"""All applied commands with their indexes."""


def entries_of(ready: Ready) -> list[Entry]:
    """Return the entries to be written."""
    return [entry for batch in ready.batches for entry in batch.entries]


class Crash(Exception):
    """The process crashes here."""


def member(node_id: str, suffrage: Suffrage = Suffrage.VOTER, auto_promote: bool = True) -> Member:
    return Member(node_id, f"{node_id}:1", f"{node_id}:2", suffrage, auto_promote)


def voters(node_ids: Iterable[str]) -> Configuration:
    return Configuration(tuple(member(node_id) for node_id in node_ids))


def learner(node_id: str) -> Member:
    return member(node_id, Suffrage.LEARNER)


@define
class RaftDisk:
    """Data that survives a crash."""

    hard_state: HardState = Factory(HardState)
    snapshot: SnapshotMeta | None = None
    snapshot_state: State = ()
    entries: list[Entry] = Factory(list)

    @property
    def last_index(self) -> int:
        if self.entries:
            return self.entries[-1].index
        return self.snapshot.index if self.snapshot else 0

    def append(self, entries: Sequence[Entry]) -> None:
        if not entries:
            return
        first = entries[0].index
        assert first <= self.last_index + 1, "a gap in the log"
        self.entries = [entry for entry in self.entries if entry.index < first] + list(entries)


@frozen
class Packet:
    """A message that is being delivered."""

    sender: str
    to: str
    message: Message


@define
class RaftServer:
    """A core with its disk, its state machine, and the outcomes of its clients' reads."""

    node_id: str
    disk: RaftDisk
    core: Raft | None = None
    state: State = ()
    received_state: State = ()
    reads_done: dict[int, int] = Factory(dict)
    reads_aborted: set[int] = Factory(set)
    reads_waiting: dict[int, int] = Factory(dict)
    """Confirmed reads that wait for the store: read index by request id."""
    highest_term: int = 0
    highest_commit: int = 0
    snapshot_sent_tick: dict[str, int] = Factory(dict)

    @property
    def raft(self) -> Raft:
        assert self.core is not None, f"{self.node_id} is down"
        return self.core

    @property
    def is_up(self) -> bool:
        return self.core is not None

    @property
    def commands(self) -> list[bytes]:
        return [data for _, data in self.state]


class RaftNetwork:
    """Servers, the messages between them, and the safety properties of the paper's figure 3."""

    def __init__(
        self, node_ids: str = "abc", seed: int = 0, settings: RaftSettings = SETTINGS, non_members: str = ""
    ) -> None:
        self.random = random.Random(seed)
        self.settings = settings
        self.servers: dict[str, RaftServer] = {}
        self.packets: list[Packet] = []
        self.lost: list[Packet] = []
        self.holding: Callable[[Packet], bool] = lambda packet: False
        self.held: list[Packet] = []
        self.blocked: set[tuple[str, str]] = set()
        self.crash_point: Callable[[RaftServer, str], bool] = lambda server, point: False
        self.tear_writes = False
        self.sent: list[Packet] = []
        self.request_id = 0
        self.min_read_index: dict[int, int] = {}
        self.resends_snapshots = True

        self.leader_of: dict[int, str] = {}
        self.vote_of: dict[tuple[int, str], str] = {}
        self.entry_of: dict[tuple[int, int], tuple[Entry, int | None]] = {}
        self.committed_term: dict[int, int] = {}
        self.applied: dict[int, Entry] = {}
        self.match_of: dict[tuple[str, int, str], int] = {}

        first = Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=voters(node_ids))
        for node_id in node_ids:
            self.add(node_id, RaftDisk(HardState(1), entries=[first]))
        for node_id in non_members:
            self.add(node_id, RaftDisk())

    # Processes

    def add(self, node_id: str, disk: RaftDisk) -> RaftServer:
        self.servers[node_id] = RaftServer(node_id, disk)
        return self.start(node_id)

    def start(self, node_id: str) -> RaftServer:
        server = self.servers[node_id]
        disk = server.disk
        seed = self.random.getrandbits(32)
        server.core = Raft(
            node_id, self.settings, random.Random(seed), disk.hard_state, disk.snapshot, tuple(disk.entries)
        )
        server.state = disk.snapshot_state
        server.highest_term, server.highest_commit = disk.hard_state.current_term, 0
        self.check(server)
        return server

    def crash(self, node_id: str) -> None:
        server = self.servers[node_id]
        server.core = None
        server.state = ()
        server.reads_waiting.clear()
        server.snapshot_sent_tick.clear()

    def restart(self, node_id: str) -> RaftServer:
        self.crash(node_id)
        return self.start(node_id)

    def __getitem__(self, node_id: str) -> Raft:
        return self.servers[node_id].raft

    @property
    def up(self) -> list[RaftServer]:
        return [server for server in self.servers.values() if server.is_up]

    # The driver

    def flush(self, node_id: str) -> None:
        """Carry out Readies until the core has none."""
        server = self.servers[node_id]
        for _ in range(MAX_ROUNDS):
            if server.core is None or not server.core.has_ready():
                return
            try:
                self.carry_out(server)
            except Crash:
                self.crash(node_id)
        raise AssertionError(f"{node_id} never comes to rest")

    def carry_out(self, server: RaftServer) -> None:
        ready = server.raft.ready()
        self._send_all(server, ready.messages_before_sync)
        self._maybe_crash(server, "before hard state")
        if ready.hard_state is not None:
            assert ready.hard_state.current_term >= server.disk.hard_state.current_term
            server.disk.hard_state = ready.hard_state
        self._maybe_crash(server, "before snapshot")
        if ready.snapshot is not None:
            server.disk.snapshot, server.disk.snapshot_state = ready.snapshot, server.received_state
            server.disk.entries = []
            server.state = server.received_state
        self._write(server, ready)
        self._maybe_crash(server, "before replies")
        self._send_all(server, ready.messages_after_sync)
        self._maybe_crash(server, "before apply")
        for entry in ready.committed:
            self._apply(server, entry)
        self._maybe_crash(server, "before advance")
        self._note_reads(server, ready)
        server.raft.advance(ready)
        self._serve_reads(server)
        for target in ready.snapshots_wanted:
            self.send_snapshot(server, target)
        for chunk in ready.chunks:
            self._take_chunk(server, chunk)
        self.check(server)

    def _write(self, server: RaftServer, ready: Ready) -> None:
        entries = entries_of(ready)
        if self.tear_writes and entries and self.crash_point(server, "in the middle of the entries"):
            server.disk.append(entries[: self.random.randrange(len(entries) + 1)])
            raise Crash
        server.disk.append(entries)
        for entry in entries:
            known = (entry, server.raft.log.term_at(entry.index - 1))
            seen = self.entry_of.setdefault((entry.index, entry.term), known)
            assert seen[0] == entry, f"Log Matching: {entry} and {seen[0]}"
            assert None in (seen[1], known[1]) or seen[1] == known[1], f"Log Matching before {entry}"

    def _maybe_crash(self, server: RaftServer, point: str) -> None:
        if self.crash_point(server, point):
            raise Crash

    def _apply(self, server: RaftServer, entry: Entry) -> None:
        known = self.applied.setdefault(entry.index, entry)
        assert known == entry, f"State Machine Safety: {server.node_id} applies {entry}, others applied {known}"
        assert entry.index <= server.disk.last_index, "applied before it is on disk"
        if entry.kind is EntryKind.COMMAND:
            server.state = (*server.state, (entry.index, entry.data))

    def _note_reads(self, server: RaftServer, ready: Ready) -> None:
        for read in ready.read_states:
            assert read.read_index >= self.min_read_index[read.request_id], "a stale read"
            server.reads_waiting[read.request_id] = read.read_index
        server.reads_aborted.update(ready.reads_aborted)

    def _serve_reads(self, server: RaftServer) -> None:
        for request_id, index in list(server.reads_waiting.items()):
            if index <= server.raft.last_applied:
                server.reads_done[request_id] = server.reads_waiting.pop(request_id)

    def _send_all(self, server: RaftServer, envelopes: Iterable[object]) -> None:
        for envelope in envelopes:
            self.send(server.node_id, envelope.to, envelope.message)  # type: ignore[attr-defined]

    def send(self, sender: str, to: str, message: Message) -> None:
        if isinstance(message, VoteReply) and message.granted:
            durable = self.servers[sender].disk.hard_state
            # A vote of an older term need not be on disk any more: this server grants no other in that term.
            assert durable == HardState(message.term, to) or durable.current_term > message.term, "a vote not on disk"
            assert self.vote_of.setdefault((message.term, sender), to) == to, "two votes in a term"
        packet = Packet(sender, to, message)
        self.sent.append(packet)
        (self.held if self.holding(packet) else self.packets).append(packet)

    # Snapshots

    def take_snapshot(self, node_id: str, keep: int = 0) -> None:
        """Save a snapshot of the store, and compact the log except for the last ``keep`` applied entries."""
        server = self.servers[node_id]
        raft = server.raft
        index = raft.last_applied
        term = raft.log.term_at(index)
        if index == 0 or (raft.snapshot and raft.snapshot.index >= index):
            return
        assert term is not None
        configuration_index, configuration = raft.log.configuration_at(index)
        meta = SnapshotMeta(index, term, configuration, configuration_index)
        through = max(index - keep, 0)
        server.disk.snapshot, server.disk.snapshot_state = meta, server.state
        server.disk.entries = [entry for entry in server.disk.entries if entry.index > through]
        raft.snapshot_taken(meta, through)
        self.flush(node_id)

    def send_snapshot(self, server: RaftServer, target: str) -> None:
        meta = server.disk.snapshot
        assert meta is not None
        data = repr(server.disk.snapshot_state).encode()
        server.snapshot_sent_tick[target] = server.raft.tick_count
        self.send(server.node_id, target, InstallSnapshot(server.raft.current_term, meta, 0, data, len(data)))

    def _take_chunk(self, server: RaftServer, chunk: ReceivedChunk) -> None:
        message = chunk.message
        raft = server.raft
        self.send(
            server.node_id,
            chunk.sender,
            InstallSnapshotReply(raft.current_term, message.snapshot.index, message.total_bytes),
        )
        if raft.snapshot_received(message.snapshot):
            server.received_state = ast.literal_eval(message.data.decode())

    def _resend_snapshots(self, server: RaftServer) -> None:
        for target, progress in server.raft.progress.items():
            since = server.snapshot_sent_tick.get(target, 0)
            if progress.mode is Mode.SNAPSHOT and server.raft.tick_count - since >= RESEND_TICKS:
                self.send_snapshot(server, target)

    # Time and links

    def tick(self, *node_ids: str, count: int = 1) -> None:
        """Let time pass for these servers (all, if none is named), and deliver all messages."""
        for _ in range(count):
            for node_id in node_ids or tuple(self.servers):
                self.tick_one(node_id)
            self.settle()

    def tick_one(self, node_id: str) -> None:
        server = self.servers[node_id]
        if not server.is_up:
            return
        server.raft.tick()
        if self.resends_snapshots and server.raft.role is Role.LEADER:
            self._resend_snapshots(server)
        self.check(server)
        self.flush(node_id)

    def deliver(self, packet: Packet) -> None:
        server = self.servers.get(packet.to)
        if server is None or not server.is_up or (packet.sender, packet.to) in self.blocked:
            self.lost.append(packet)
            return
        server.raft.step(packet.sender, packet.message)
        self.check(server)
        self.flush(packet.to)

    def settle(self) -> None:
        """Deliver all messages, in order, until none is left."""
        for node_id in self.servers:
            self.flush(node_id)
        for _ in range(MAX_ROUNDS * 10):
            if not self.packets:
                return
            self.deliver(self.packets.pop(0))
        raise AssertionError("the messages never end")

    def release(self) -> None:
        """Deliver all held messages, and hold no more."""
        self.holding = lambda packet: False
        self.packets, self.held = [*self.held, *self.packets], []
        self.settle()

    def step(self, to: str, sender: str, message: Message) -> list[Message]:
        """Pass a message to a server. Return its responses to the sender; its other messages wait for delivery."""
        before = len(self.sent)
        self[to].step(sender, message)
        self.check(self.servers[to])
        self.flush(to)
        replies = [packet for packet in self.sent[before:] if packet.to == sender and packet.sender == to]
        if sender not in self.servers:
            self.packets = [packet for packet in self.packets if packet.to != sender]
        return [packet.message for packet in replies]

    def isolate(self, *node_ids: str) -> None:
        """Cut these servers off from all others, but not from each other."""
        for one in self.servers:
            for other in self.servers:
                if (one in node_ids) != (other in node_ids):
                    self.blocked.add((one, other))

    def heal(self) -> None:
        self.blocked.clear()

    # Clients

    def elect(self, node_id: str) -> Raft:
        """Make that server the leader, as by a transfer."""
        for _ in range(5):
            if self[node_id].role is Role.LEADER:
                break
            self[node_id].step("", TimeoutNow(self[node_id].current_term))
            self.settle()
        assert self[node_id].role is Role.LEADER, f"{node_id} is not elected"
        return self[node_id]

    @property
    def leader(self) -> Raft | None:
        """The leader of the newest term."""
        leaders = [server.raft for server in self.up if server.raft.role is Role.LEADER]
        return max(leaders, key=lambda raft: raft.current_term, default=None)

    def elected(self) -> Raft:
        assert self.leader is not None, "nobody leads"
        return self.leader

    def propose(self, data: bytes, node_id: str | None = None) -> int:
        raft = self.elected() if node_id is None else self[node_id]
        index, _ = raft.propose([data])
        self.flush(raft.node_id)
        return index

    def write(self, data: bytes) -> int:
        """Propose, deliver, and let a heartbeat announce the commit."""
        index = self.propose(data)
        self.settle()
        self.heartbeat()
        return index

    def heartbeat(self) -> None:
        self.tick(self.elected().node_id, count=self.settings.heartbeat_ticks)

    def change(self, configuration: Configuration) -> int:
        index, _ = self.elected().change_configuration(configuration)
        self.settle()
        return index

    def read(self, node_id: str) -> int | None:
        """Request a read. Return its id, or None if there is no known leader."""
        self.request_id += 1
        self.min_read_index[self.request_id] = max(self.applied, default=0)
        if not self[node_id].read_index(self.request_id):
            return None
        self.flush(node_id)
        return self.request_id

    def wait_for(self, condition: Callable[[], bool], limit_ticks: int = 20 * LONG_ELECTION_TICKS) -> int:
        """Let time pass until the condition holds. Return how many ticks that took."""
        for ticks in range(limit_ticks):
            if condition():
                return ticks
            self.tick()
        raise AssertionError(f"not within {limit_ticks} ticks")

    def wait_for_leader(self) -> int:
        return self.wait_for(lambda: self.leader is not None)

    # Safety properties

    def check(self, server: RaftServer) -> None:
        """Check Election Safety and Leader Completeness (paper, figure 3), and that terms and indexes never decrease."""
        raft = server.raft
        assert raft.last_applied <= raft.commit_index <= raft.log.last_index
        assert raft.log.base_index <= raft.last_applied and raft.log.stable_index <= raft.log.last_index
        assert (raft.leader_id == raft.node_id) == (raft.role is Role.LEADER)
        assert raft.current_term >= server.highest_term, "the term went back"
        server.highest_term = raft.current_term
        self._check_commit(server)
        if raft.role is Role.LEADER:
            self._check_leader(raft)

    def _check_commit(self, server: RaftServer) -> None:
        raft = server.raft
        assert raft.commit_index >= server.highest_commit, "the commit index went back"
        for index in range(max(server.highest_commit, raft.log.base_index) + 1, raft.commit_index + 1):
            term = raft.log.term_at(index)
            assert term is not None
            assert self.committed_term.setdefault(index, term) == term, f"two entries committed at {index}"
        server.highest_commit = raft.commit_index

    def _check_leader(self, raft: Raft) -> None:
        known = self.leader_of.get(raft.current_term)
        assert known in (None, raft.node_id), f"two leaders in term {raft.current_term}"
        if known is None:
            self.leader_of[raft.current_term] = raft.node_id
            for index, term in self.committed_term.items():
                here = raft.log.term_at(index)
                assert here == term or index < raft.log.base_index, f"Leader Completeness: entry {index}"
        for node_id, progress in raft.progress.items():
            assert progress.match_index < progress.next_index <= raft.log.last_index + 1
            key = (raft.node_id, raft.current_term, node_id)
            may_decrease = progress.mode is Mode.PROBE or node_id not in raft.configuration.voters
            assert progress.match_index >= self.match_of.get(key, 0) or may_decrease
            self.match_of[key] = progress.match_index
            follower = self.servers.get(node_id)
            if follower is not None and follower.disk.hard_state.current_term == raft.current_term:
                assert follower.disk.last_index >= progress.match_index, "acknowledged and not on disk"


def led(node_ids: str = "abc", seed: int = 0, non_members: str = "") -> RaftNetwork:
    """Return a network in which ``a`` leads, and has sent its first heartbeat."""
    network = RaftNetwork(node_ids, seed, non_members=non_members)
    network.elect("a")
    network.heartbeat()
    return network
