"""The Services view as a user reads it, and records for it to show."""

from __future__ import annotations

import json
from typing import Any

import msgspec
from attrs import frozen

from minicloud.client.services.crashes import Crash
from minicloud.client.services.records import (
    RECORD_TTL_S,
    InstanceRecord,
    InstanceRegistration,
    InstanceState,
    crash_key,
    records_prefix,
    registrations_prefix,
)
from minicloud.common.services import lock_of
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.real_node import send
from tests.support.cluster import Node
from tests.support.processes import TOP

EXAMPLES = json.loads((TOP / "tests/support/service_examples.json").read_text(encoding="utf-8"))
"""``cloudctl rollout`` is tested with the same examples."""

CARDS = "[...document.querySelectorAll('#services-list > li')]"
HEADS = f"{CARDS}.map((card) => [...card.querySelector('summary').children].map((part) => part.textContent))"
"""The name, the result and the progress of each service."""
ROWS = (
    "[...document.querySelectorAll('#services tbody tr')].map((row) => [...row.cells].map((cell) => cell.textContent))"
)

WAITING = {"state": InstanceState.WAITING, "newest_revision": 14, "lacks": ("POOL",), "lacks_count": 1}
FAILED = WAITING | {
    "state": InstanceState.FAILED,
    "has_failed": True,
    "reason": "the program ended with status 1",
}

READ_FAILS = "Promise.reject(new TypeError())"
READ_HANGS = "new Promise(() => {})"

LONG_TTL_S = 3600
"""With this TTL, a record counts as just written, however slow the machine is."""


def item_of(key: dict) -> dict:
    """Return a key of an example as a listing has it."""
    value = key["value"] if isinstance(key["value"], str) else json.dumps(key["value"])
    expires_in = None if key["expires_in_s"] is None else f"{key['expires_in_s']}s"
    return {"key": key["key"], "value": value, "expires_in": expires_in}


def record_key(service: str, instance: str) -> str:
    return records_prefix(lock_of(service)) + instance


def record(**fields: Any) -> bytes:
    """Return a record as ``cloudctl`` encodes it. Without fields, the instance is current."""
    current = {
        "state": InstanceState.CURRENT,
        "prefixes": ("shop/",),
        "revision": 12,
        "newest_revision": 12,
        "checked_revision": 50,
    }
    return msgspec.json.encode(InstanceRecord(**current | fields))


def publish(node: Node, service: str, instance: str, value: bytes, ttl_s: float = LONG_TTL_S) -> None:
    send(node, "PUT", f"/kv/{record_key(service, instance)}?ttl={ttl_s}s", value)


def publish_on_fakes(nodes: FakeNodes, service: str, instance: str, value: bytes) -> None:
    nodes.put(record_key(service, instance), value, ttl_ms=int(RECORD_TTL_S * 1000))


def registration(service: str, instance: str, **fields: Any) -> tuple[str, bytes]:
    """Return the key and the value by which an instance without a record is lost."""
    value = InstanceRegistration(**{"prefixes": ("shop/",), "revision": 12} | fields)
    return registrations_prefix(lock_of(service)) + instance, msgspec.json.encode(value)


def crash(service: str, instance: str, revision: int = 12, **fields: Any) -> tuple[str, bytes]:
    """Return the key and the value of a service's last crash."""
    usual = {"prefixes": ("shop/",), "reason": FAILED["reason"], "first_revision": revision, "read_revision": revision}
    return crash_key(lock_of(service)), msgspec.json.encode(
        Crash(instance=instance, revision=revision, **usual | fields)
    )


def keep(node: Node, key: str, value: bytes) -> None:
    send(node, "PUT", f"/kv/{key}?ttl={LONG_TTL_S}s", value)


async def skip_time(page: Page, seconds: float, clock: str = "performance") -> None:
    """Put a clock of the page forward. While a machine sleeps, only the clock "Date" runs."""
    await page.evaluate(f"{{ const now = {clock}.now.bind({clock}); {clock}.now = () => now() + {seconds * 1000}; }}")


async def replace_reads(page: Page, response: str) -> None:
    """From now on, each read of the records has this result."""
    await page.evaluate(
        "{ const {fetch} = window;"
        f"window.fetch = (path, options) => path.includes('prefix=rollout') ? {response} : fetch(path, options) }}"
    )


@frozen
class ServicesPage:
    """A page with the Services view."""

    page: Page

    @classmethod
    async def open(cls, browser: Browser, dashboard: str, **size: int) -> ServicesPage:
        return cls(await browser.open(f"{dashboard}#services", **size))

    async def until_heads(self, *heads: list[str]) -> None:
        await self._until_equal(HEADS, heads)

    async def until_rows(self, *rows: list[str]) -> None:
        await self._until_equal(ROWS, rows)

    async def _until_equal(self, expression: str, expected: object) -> None:
        await self.page.until(f"JSON.stringify({expression}) === JSON.stringify({json.dumps(expected)})")
