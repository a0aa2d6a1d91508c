"""Takes a new configuration through consensus, one change at a time (thesis, section 4.1)."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from minicloud.common.authors import CLUSTER
from minicloud.kv.history.versions import Attribution
from minicloud.node.driver import Driver
from minicloud.node.errors import (
    ChangeInProgress,
    ChangeRejected,
    NodeStopping,
    NotLeader,
    ProposalLost,
    ProposalUnresolved,
    ReadTimeout,
    Suspended,
    TokenGone,
)
from minicloud.node.settings import TICK_S
from minicloud.node.writes.revocations import ByToken
from minicloud.raft.configuration import Configuration
from minicloud.raft.errors import ChangePending, InvalidChange, LeaderOnly, Rejected, TransferPending
from minicloud.raft.role import Role

# How long a change waits for the previous change to commit, which normally takes milliseconds.
# Without this wait, if two nodes asked to join at the same moment, one would be rejected.
CHANGE_TIMEOUT_S = 1.0


# Maps the current configuration to the new one, or to None if nothing needs to change. May raise
# NodeError or ChangePending.
ConfigurationChange = Callable[[Configuration], Configuration | None]


def check_leads(driver: Driver) -> None:
    if rejection := driver.rejection():
        raise rejection
    if driver.raft.role is not Role.LEADER:
        raise NotLeader(driver.leader())


class ConfigurationChanges:
    def __init__(self, driver: Driver, reactor: IReactorTime) -> None:
        self._driver = driver
        self._raft = driver.raft
        self._reactor = reactor

    async def commit(self, change: ConfigurationChange, deadline_s: float, author: Attribution) -> None:
        """Make a change, and return once it is committed."""
        wait_until_s = min(deadline_s, self._reactor.seconds() + CHANGE_TIMEOUT_S)
        while True:
            check_leads(self._driver)
            try:
                self._check_token(author)
                wanted = change(self._raft.log.configuration)
                if wanted is None:
                    await self._until_committed(deadline_s)
                    return
                index, term = self._driver.gate.tell(self._raft.change_configuration, self._signed(wanted, author.by))
            except (ChangePending, TransferPending):
                self._check_may_wait(wait_until_s, deadline_s)
                await deferLater(self._reactor, TICK_S)
                continue
            except LeaderOnly:
                raise NotLeader(self._driver.leader()) from None
            except InvalidChange as error:
                raise ChangeRejected(f"{error}.") from None
            self._driver.wake()
            await self._until_applied(index, term, deadline_s)
            return

    def try_to_begin(self, configuration: Configuration) -> bool:
        """Begin a change without waiting for it. Return False if consensus rejects the change."""
        try:
            self._driver.gate.tell(self._raft.change_configuration, self._signed(configuration, CLUSTER))
        except Rejected:
            return False
        self._driver.wake()
        return True

    def _check_token(self, author: Attribution) -> None:
        """Keep a change from entering the log behind the end of its token; see ``revocations``."""
        if type(author) is ByToken:
            if self._driver.store.tokens.is_gone(author.token):
                raise TokenGone(author.token.name)
            if self._driver.revocations.is_in_doubt(author.token):
                raise ChangePending

    def _signed(self, configuration: Configuration, by: str | None) -> Configuration:
        return evolve(configuration, by=by or "", time_ms=max(0, int(self._driver.wall_s() * 1000)))

    def _check_may_wait(self, wait_until_s: float, deadline_s: float) -> None:
        """Raises ChangeInProgress.

        A change normally waits at most CHANGE_TIMEOUT_S. In two cases it may wait until
        ``deadline_s``: during a leadership transfer, and while a new leader has not committed its
        first entry.
        """
        is_new_leader = self._raft.commit_index < self._raft.leading.term_start_index
        is_transferring = self._raft.transfer_target is not None
        if self._reactor.seconds() >= (deadline_s if is_new_leader or is_transferring else wait_until_s):
            raise ChangeInProgress

    async def _until_committed(self, deadline_s: float) -> None:
        """Wait until the current configuration is committed.

        An earlier request made the same change.
        """
        index = self._raft.log.configuration_index
        term = self._raft.log.term_at(index)
        if term is None or index <= self._raft.last_applied:
            return
        await self._until_applied(index, term, deadline_s)

    async def _until_applied(self, index: int, term: int, deadline_s: float) -> None:
        """Raises ProposalLost if the entry that is applied at ``index`` has another term."""
        driver = self._driver
        try:
            time_left_s = deadline_s - self._reactor.seconds()
            await driver.reads.wait_applied(index, driver.store.applied_index, time_left_s)
        except (ReadTimeout, NodeStopping, Suspended):
            raise ProposalUnresolved from None
        found = self._raft.log.term_at(index)
        if found is None:
            raise ProposalUnresolved  # a snapshot has replaced the entry
        if found != term:
            raise ProposalLost(driver.leader())
