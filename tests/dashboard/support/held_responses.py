"""Holds responses back until a test releases them: in the node before it responds, or in the page before its scripts see them."""

from __future__ import annotations

import json
from typing import Any

from attrs import define
from twisted.internet import reactor
from twisted.internet.defer import Deferred

from tests.dashboard.support.browser import COMMAND_TIMEOUT_S, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage

LISTING = "path.startsWith('/kv?') && path.includes('keys_only')"
"""A condition for ``Requests.hold``. Reads of a key's history have ``keys_only``, too."""

INTERCEPT = """(() => {
    const real = window.fetch;
    const requests = window.requests = {holds: () => false, replacement: () => null, held: [], sent: [], finished: 0};
    requests.searched = [];
    const afterNextFrame = (act) => setTimeout(() => requestAnimationFrame(() => setTimeout(act)));
    window.fetch = async (address, options) => {
        if (String(address).startsWith("watch?")) return real(address, options); // This response has no end.
        if (String(address).includes("contains=%2Flock%2F")) return real(address, options); // for the header
        const path = new URL(address, document.baseURI).href.slice(location.origin.length);
        const method = options?.method ?? "GET";
        requests.sent.push(`${method} ${path}`);
        requests.searched.push(options?.headers?.["Minicloud-Contains"] ?? options?.headers?.["Minicloud-Prefix"]);
        try {
            const response = await real(address, options);
            const body = await response.arrayBuffer();
            if (requests.holds(path, method)) await new Promise((resolve) => requests.held.push(resolve));
            return requests.replacement(path, method, response, body) ?? new Response(body, response);
        } finally {
            afterNextFrame(() => { requests.finished += 1; });  // By then, the page shows the response.
        }
    };
})()"""


class HeldCall:
    """The next call of node1's "propose", which the test completes.

    Hold reads with ``Requests``: the node's next read may be the header's poll of the services.
    """

    def __init__(self, nodes: FakeNodes) -> None:
        self._cluster = nodes.cluster
        self._result: Deferred[Any] = Deferred()
        self.called: Deferred[None] = Deferred()
        node = nodes.cluster.nodes["node1"]
        real = node.propose

        def hold(*arguments: Any) -> Deferred[Any]:
            node.propose = real
            self._arguments = arguments
            self.called.callback(None)
            return self._result

        self.called.addTimeout(COMMAND_TIMEOUT_S, reactor)
        node.propose = hold

    def finish_write(self) -> None:
        command, _timeout_s = self._arguments
        self._result.callback(self._cluster.apply(command))

    def fail(self, error: Exception) -> None:
        self._result.errback(error)


@define
class Requests:
    """The requests of a page. The test can hold back or replace their responses."""

    page: Page

    @classmethod
    async def intercept(cls, keys: KeysPage) -> Requests:
        await keys.page.evaluate(INTERCEPT)
        return cls(keys.page)

    async def hold(self, condition: str) -> None:
        """From now on, hold back responses for which this condition on ``path`` and ``method`` is true."""
        await self.page.evaluate(f"requests.holds = (path, method) => {condition}; undefined")

    async def replace(self, response: str) -> None:
        """From now on, replace responses by this expression, unless it is null."""
        await self.page.evaluate(f"requests.replacement = (path, method, response, body) => {response}; undefined")

    async def until_held(self, number: int = 1) -> None:
        """Wait until this many responses are held back."""
        await self.page.until(f"requests.held.length === {number}")

    async def sent(self, text: str) -> list[str]:
        """Return the requests that contain this text, as method and path."""
        return await self.page.evaluate(f"requests.sent.filter((one) => one.includes({json.dumps(text)}))")

    async def release(self) -> None:
        """Release all responses, and wait until the page shows them."""
        await self.page.evaluate(
            "requests.holds = () => false; requests.held.splice(0).forEach((release) => release())"
        )
        await self.until_finished()

    async def until_finished(self) -> None:
        """Wait until the page shows the responses to all requests."""
        await self.page.until("requests.sent.length === requests.finished")
