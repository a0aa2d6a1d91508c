"""Finds out when each token was last used.

A request only adds its token to a set. Each node keeps the times in its memory, and two nodes can
*exchange* them, after which both know the later time of each token. A node exchanges

- with all members before it lists the tokens, so that the list is up to date;
- with the leader if the store lacks a token's first use, or is SAVE_MS behind its last use. The
  leader then logs that use, so that it survives restarts.

A time can lie in the future, if most clocks were ahead when it was noted. Such a time gives way to
the next use, in memory and in the store.
"""

from __future__ import annotations

from typing import Any

import msgspec
from twisted.internet.defer import Deferred, gatherResults

from minicloud.common.durations import DEFAULT_TIMEOUT_S
from minicloud.common.json_lines import Count
from minicloud.common.tasks import NamedTasks, RepeatingTask
from minicloud.http.outgoing.fetch import MAX_DOCUMENT_BYTES
from minicloud.http.outgoing.sender import RequestFailed, Sender
from minicloud.http.server import Server
from minicloud.kv.commands import RecordUses
from minicloud.kv.tokens import Token
from minicloud.node.errors import NodeError
from minicloud.node.node import Node
from minicloud.raft.configuration import Member
from minicloud.web.member_clocks import MemberClocks
from minicloud.web.middleware.access import MEMBER_PROOF, AccessControl
from minicloud.web.request import KvRequest
from minicloud.web.route_config import WebSettings
from minicloud.web.tokens.use_clock import UseClock

USES_PATH = "/raft/token-uses"

# A token that is in constant use costs one entry in this time, and a restart forgets no more.
SAVE_MS = 12 * 3600 * 1000

# How often a node notes the time of the recent uses.
TICK_S = 1.0

# The pause after a report to the leader, and after a failed attempt to log uses.
SAVE_PAUSE_S = 3.0

# A list of tokens waits this long for a silent member. Clients try another node after 2 s.
EXCHANGE_TIMEOUT_S = 1.0


class UsesDocument(msgspec.Struct):
    """What one member knows about the uses of tokens."""

    node_id: str
    """The member that sends this document."""
    uses: dict[Count, Count]
    """The last use of each token, by its ``create_revision``, as a Unix time in milliseconds."""
    counts_reads: bool
    """Whether reads on this member need a token."""


class TokenUses:
    def __init__(
        self,
        node: Node,
        settings: WebSettings,
        server: Server,
        access: AccessControl,
        sender: Sender,
        clocks: MemberClocks,
        reactor: Any,
    ) -> None:
        self._node = node
        self._settings = settings
        self._server = server
        self._access = access
        self._sender = sender
        self._now = reactor.seconds
        self._clock = UseClock(clocks, self._now, node.wall_s)
        # Both collections identify a token by its ``create_revision``.
        self.recent: set[int] = set()
        self._used_ms: dict[int, int] = {}
        self._next_save_s = 0.0
        self._ticks = RepeatingTask(
            lambda: Deferred.fromCoroutine(self._tick()), TICK_S, "noting the uses of tokens", reactor
        )
        self._tasks = NamedTasks()

    def start(self) -> None:
        if self._settings.auth_token:
            self._ticks.start(now=False)

    def stop(self) -> None:
        self._ticks.stop()
        self._tasks.cancel()

    def last_ms(self, token: Token) -> int:
        """Return the Unix time of the last use that this node knows of, or 0."""
        used_ms = self._used_ms.get(token.create_revision, 0)
        return used_ms if used_ms > token.used_ms else self._later(token.used_ms, used_ms)

    def _later(self, one_ms: int, other_ms: int) -> int:
        """Return the later of two uses. 0 stands for none."""
        earlier_ms, later_ms = sorted((one_ms, other_ms))
        gives_way = earlier_ms and self._clock.is_future(later_ms) and not self._clock.is_future(earlier_ms)
        return earlier_ms if gives_way else later_ms

    async def _document(self) -> UsesDocument:
        await self._clock.compare()
        await self._note_recent()
        return UsesDocument(self._node.node_id, dict(self._used_ms), bool(self._settings.auth_reads))

    async def answer(self, other: UsesDocument) -> UsesDocument:
        """Take part in an exchange that another member has begun."""
        own = await self._document()
        self._merge(other.uses)
        self._save_if_due()
        return own

    def _merge(self, uses: dict[int, int]) -> None:
        for token_id, used_ms in uses.items():
            self._used_ms[token_id] = self._later(used_ms, self._used_ms.get(token_id, 0))

    async def gather(self) -> list[str]:
        """Learn what all members know. Return each reason why uses may still be missing."""
        others = [each for each in self._node.committed_configuration.members if each.node_id != self._node.node_id]
        own = await self._document()
        answers = await gatherResults([Deferred.fromCoroutine(self._exchange(each, own)) for each in others])
        self._save_if_due()  # A restart should not forget a first use that a list has shown.
        gaps = [f"{member.node_id} is down" for member, answer in zip(others, answers, strict=True) if answer is None]
        if not all(each.counts_reads for each in (own, *answers) if each is not None):
            gaps.append("reads need no token, because auth_reads is off")
        return gaps

    async def _exchange(self, member: Member, own: UsesDocument) -> UsesDocument | None:
        if not member.http_addr:
            return None
        url = f"{self._settings.scheme}://{member.http_addr}{USES_PATH}"
        headers = [("Content-Type", b"application/json")]
        headers += [(MEMBER_PROOF.decode("ascii"), proof) for proof in self._access.member_proofs[:1]]
        try:
            response = await self._sender.fetch(
                "POST",
                url,
                headers,
                msgspec.json.encode(own),
                timeout_s=EXCHANGE_TIMEOUT_S,
                max_bytes=MAX_DOCUMENT_BYTES,
            )
            answer = msgspec.json.decode(response.body, type=UsesDocument)
        except (RequestFailed, ValueError, RecursionError):
            return None
        if answer.node_id != member.node_id:
            return None
        self._merge(answer.uses)
        return answer

    async def _note_recent(self) -> None:
        """Give the present time to the recent uses. An open request, such as a watch, is one."""
        if len(self._node.store.tokens):
            for connection in self._server.connections:
                request = connection.lasting_request
                if isinstance(request, KvRequest) and request.token is not None:
                    self.recent.add(request.token.create_revision)
        if self.recent:
            await self._clock.compare()
            now_ms = self._clock.now_ms()
            self._merge(dict.fromkeys(self.recent - self._not_to_move_back(now_ms), now_ms))
            self.recent.clear()
        self._forget_outdated()

    def _not_to_move_back(self, now_ms: int) -> set[int]:
        """Return the used tokens for which a lone node's clock counts as slow.

        No other clock can confirm this one, and no token is used before it was created.
        """
        if len(self._node.committed_configuration.members) > 1:
            return set()
        tokens = self._node.store.tokens
        return {token.create_revision for token in tokens if now_ms < token.created_ms <= self.last_ms(token)}

    def _forget_outdated(self) -> None:
        """Forget the uses of removed tokens, and each use before a saved one.

        If the saved use turns out to lie in the future, it must not give way to an earlier one.
        """
        store = self._node.store
        saved_ms = {token.create_revision: token.used_ms for token in store.tokens}

        def counts(token_id: int, used_ms: int) -> bool:
            if token_id not in saved_ms:
                return token_id > store.revision  # Another member may know a token before this store has it.
            return used_ms >= saved_ms[token_id] or self._clock.seems_future(saved_ms[token_id])

        self._used_ms = {token_id: used_ms for token_id, used_ms in self._used_ms.items() if counts(token_id, used_ms)}

    async def _tick(self) -> None:
        await self._note_recent()
        self._save_if_due()

    def _save_if_due(self) -> None:
        node = self._node
        if not self._ticks.is_running or node.is_behind or self._now() < self._next_save_s:
            return
        unsaved = [token for token in node.store.tokens if self._is_unsaved(token)]
        if node.leader_id == node.node_id:
            if unsaved or (self._settings.auth_reads and not all(token.known_since_ms for token in node.store.tokens)):
                self._tasks.begin("save", self._save, unsaved)
        elif unsaved and (leader := node.committed_configuration.get(node.leader_id or "")) is not None:
            self._tasks.begin("save", self._report, leader)

    def _is_unsaved(self, token: Token) -> bool:
        used_ms = self.last_ms(token)
        if used_ms < token.used_ms:
            return True
        return used_ms >= token.used_ms + SAVE_MS if token.used_ms else bool(used_ms)

    async def _report(self, leader: Member) -> None:
        self._next_save_s = self._now() + SAVE_PAUSE_S
        await self._exchange(leader, await self._document())

    async def _save(self, tokens: list[Token]) -> None:
        uses = tuple((token.create_revision, self.last_ms(token)) for token in tokens)
        replaces = any(self.last_ms(token) < token.used_ms for token in tokens)
        # Open reads go uncounted, so the uses are known only from when reads need a token.
        known_since_ms = self._clock.now_ms() if self._settings.auth_reads else 0
        try:
            await self._node.propose(RecordUses(known_since_ms, uses, replaces), DEFAULT_TIMEOUT_S)
        except NodeError:
            self._next_save_s = self._now() + SAVE_PAUSE_S
