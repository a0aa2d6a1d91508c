"""Writes the records of a service by hand, for the tests of ``rollout``."""

import json

import pytest
from attrs import frozen
from twisted.internet.defer import Deferred

from minicloud.client import TwistedClient
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import ADMIN_TOKEN, simulated_cluster

TYPO = {"newest_revision": 2, "lacks": ["POOL"], "lacks_count": 1}
CONFIRMED = {"checked_revision": 99}
"""As if the instance had checked its settings after the command began."""
FAILED = {**TYPO, "has_failed": True, "reason": "the program ended with status 1"}
CRASHED = {"has_ended": True, "reason": "the program ended with status 1"}


@frozen
class Records:
    network: Network
    kv: TwistedClient

    async def write(
        self, name: str, state: str, *, service: str = "shop", folder: str = "instances", **fields: object
    ) -> None:
        checked = (await self.kv.page("shop/")).revision
        record = {"prefixes": ["shop/"], "revision": 1, "newest_revision": 1, "checked_revision": checked}
        key = f"rollout/{service}/lock/{folder}/{name}"
        await self.kv.put(key, json.dumps({**record, "state": state, **fields}), ttl=60)

    def remember(self, name: str, **fields: object) -> None:
        self._put_last(f"instances/{name}", {"revision": 1, "passed_id": "1:1"} | fields)

    def crash(self, name: str, **fields: object) -> None:
        crash = {"instance": name, "reason": CRASHED["reason"], "revision": 1, "first_revision": 1}
        self._put_last("crash", crash | fields)

    def _put_last(self, name: str, fields: dict) -> None:
        value = json.dumps({"prefixes": ["shop/"]} | fields)
        self.network.result(self.kv.put(f"rollout/shop/lock/last/{name}", value, ttl=3600))

    def keys(self) -> list[str]:
        return [
            item.key.removeprefix("rollout/shop/lock/") for item in self.network.result(self.kv.page("rollout/")).items
        ]

    def now(self, *arguments: str, **fields: object) -> None:
        self.network.result(self.write(*arguments, **fields))

    def later(self, seconds: float, *arguments: str, **fields: object) -> None:
        self.network.clock.callLater(seconds, lambda: Deferred.fromCoroutine(self.write(*arguments, **fields)))


def records_in_new_cluster(network: Network, monkeypatch: pytest.MonkeyPatch) -> Records:
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    records = Records(network, network.client(SERVER, token=ADMIN_TOKEN))
    network.result(records.kv.put("shop/pool", "5"))
    return records
