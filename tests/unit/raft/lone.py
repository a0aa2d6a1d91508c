"""One consensus core, ``a``, whose peers the test plays. So a test decides on every message, and sees every effect."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace

from attrs import evolve

from minicloud.raft.configuration import Configuration
from minicloud.raft.core import Raft
from minicloud.raft.entries import Entry, EntryKind, HardState, SnapshotMeta
from minicloud.raft.messages import (
    AppendReply,
    Envelope,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    Message,
    PreVoteReply,
    PreVoteRequest,
    VoteReply,
)
from minicloud.raft.ready import Ready
from minicloud.raft.role import Role
from tests.unit.raft.network import LONG_ELECTION_TICKS, MAX_ROUNDS, SETTINGS, voters

ABC = voters("abc")

TERM = 5
"""The term of a server that ``follower`` or ``in_role`` returns."""


def entries(first_index: int, *terms: int) -> list[Entry]:
    return [Entry(term, index, data=b"x") for index, term in enumerate(terms, start=first_index)]


def configuration_entry(index: int, configuration: Configuration, term: int = 1) -> Entry:
    return Entry(term, index, kind=EntryKind.CONFIGURATION, configuration=configuration)


def meta(index: int, term: int = 1) -> SnapshotMeta:
    return SnapshotMeta(index, term, ABC, 1)


def chunk(index: int, last_term: int = 1, term: int = TERM) -> InstallSnapshot:
    return InstallSnapshot(term, meta(index, last_term), 0, b"x", 1)


def messages(envelopes: list[Envelope], kind: type = object, to: str | None = None) -> list[Message]:
    return [each.message for each in envelopes if isinstance(each.message, kind) and to in (None, each.to)]


def receivers(envelopes: list[Envelope], kind: type = object) -> str:
    return "".join(each.to for each in envelopes if isinstance(each.message, kind))


class Lone:
    """A core whose log has the configuration at index 1, and then entries of ``terms``.

    ``draw`` replaces chance: with ``min``, every timeout is the shortest one.
    """

    def __init__(
        self,
        *terms: int,
        configuration: Configuration = ABC,
        term: int = TERM,
        voted_for: str = "",
        instance_id: str = "",
        draw: Callable[[int, int], int] = min,
        **settings,
    ) -> None:
        log = [configuration_entry(1, configuration), *entries(2, *terms)]
        random = SimpleNamespace(randint=draw)
        self.raft = Raft("a", evolve(SETTINGS, **settings), random, HardState(term, voted_for), None, log, instance_id)
        self.readies: list[Ready] = []

    def flush(self) -> list[Envelope]:
        """Carry out all effects, and return the messages."""
        sent = []
        for _ in range(MAX_ROUNDS):
            if not self.raft.has_ready():
                return sent
            ready = self.raft.ready()
            self.readies.append(ready)
            sent += [*ready.messages_before_sync, *ready.messages_after_sync]
            self.raft.advance(ready)
        raise AssertionError("the core never comes to rest")

    def effects(self, field: str) -> list:
        """Return what the Readies so far had in that field."""
        return [item for ready in self.readies for item in getattr(ready, field)]

    def step(self, sender: str, message: Message) -> list[Envelope]:
        self.raft.step(sender, message)
        return self.flush()

    def reply(self, sender: str, message: Message) -> Message:
        """Pass a message to the core, and return the only message that it then sends."""
        (envelope,) = self.step(sender, message)
        assert envelope.to == sender
        return envelope.message

    def tick(self, count: int = 1, hearing: str = "") -> list[Envelope]:
        """Let time pass. The members in ``hearing`` reply to a heartbeat before each tick."""
        sent = []
        for _ in range(count):
            for node_id in hearing:
                sent += self.step(node_id, HeartbeatReply(self.raft.current_term, 0))
            self.raft.tick()
            sent += self.flush()
        return sent

    def ticks_until(self, condition: Callable[[list[Envelope]], object], hearing: str = "") -> int | None:
        """Count the ticks until the condition holds, which gets the messages of each tick. Return None if it takes too long."""
        for count in range(1, 10 * LONG_ELECTION_TICKS):
            if condition(self.tick(hearing=hearing)):
                return count
        return None

    def ticks_until_pre_vote(self) -> int | None:
        return self.ticks_until(lambda sent: messages(sent, PreVoteRequest))

    def ticks_as_leader(self, hearing: str = "") -> int | None:
        return self.ticks_until(lambda sent: self.raft.role is not Role.LEADER, hearing)

    def become(self, role: Role) -> list[Envelope]:
        """Campaign until the server has that role. Return the messages of the last step."""
        raft = self.raft
        assert self.ticks_until(lambda sent: raft.role is not Role.FOLLOWER)
        others = [voter for voter in raft.configuration.voters if voter != "a"]
        sent = []
        for current, kind, term in (
            (Role.PRE_CANDIDATE, PreVoteReply, raft.current_term + 1),
            (Role.CANDIDATE, VoteReply, raft.current_term + 1),
        ):
            for voter in others:
                if raft.role is current is not role:
                    sent = self.step(voter, kind(term, True))
        assert raft.role is role
        return sent

    def propose(self, *sizes: int) -> list[Envelope]:
        """Propose commands of those sizes together, or else a small one."""
        self.raft.propose([bytes(size) for size in sizes or [1]])
        return self.flush()

    def acknowledge(self, node_ids: str, index: int | None = None) -> list[Envelope]:
        """Let those members acknowledge the log up to that index, or else all of it."""
        reply = AppendReply(self.raft.current_term, True, self.raft.log.last_index if index is None else index)
        return [envelope for node_id in node_ids for envelope in self.step(node_id, reply)]


def follower(*terms: int, commit_index: int = 1, **options) -> Lone:
    """Return a server that has just heard from its leader, ``b``."""
    server = Lone(*terms, **options)
    server.step("b", Heartbeat(TERM, commit_index))
    return server


def in_role(role: Role, *terms: int, **options) -> Lone:
    """Return a server that has just got that role. A leader has no acknowledgement yet."""
    if role is Role.FOLLOWER:
        return follower(*terms, **options)
    server = Lone(*terms, term=TERM if role is Role.PRE_CANDIDATE else TERM - 1, **options)
    server.become(role)
    return server


def leader(*terms: int, **options) -> Lone:
    """Return a leader whose whole log all members have acknowledged."""
    server = in_role(Role.LEADER, *terms, **options)
    server.acknowledge("".join(server.raft.progress))
    return server
