"""The real page with a simulated clock, and a simulated node behind /events.

Only the test advances the clock. So the measured times depend on the intervals of the page, and not on this machine.
"""

from __future__ import annotations

import json
from typing import Any, Literal

from attrs import frozen
from twisted.internet import reactor
from twisted.internet.task import deferLater

from minicloud.web.limits import CLUSTER_INTERVAL_S
from tests.dashboard.support.browser import COMMAND_TIMEOUT_S, Browser, Page

POLL_S = 0.02

CLOCK = """(() => {
    const {port1: here, port2: there} = new MessageChannel();
    /** Lets the page run what is due. A real timer would wait for 4 ms each time. */
    const turn = () => new Promise((resolve) => { here.onmessage = resolve; there.postMessage(null); });
    const jobs = new Map();
    let [now, last] = [0, 0];
    const add = (act, ms, every) => jobs.set(++last, {act, at: now + Math.max(0, ms ?? 0), every}) && last;
    const next = () => [...jobs].reduce((one, other) => (other[1].at < one[1].at ? other : one));
    window.setTimeout = (act, ms) => add(act, ms, null);
    window.setInterval = (act, ms) => add(act, ms, Math.max(1, ms));
    window.clearTimeout = window.clearInterval = (number) => void jobs.delete(number);
    performance.now = () => now;

    /** Advances the clock until a condition is true, and returns by how much: null if that is more than the limit. */
    window.advanceUntil = async (condition, limit) => {
        const start = now;
        for (;;) {
            await turn(); // Promises that the last job fulfilled go first.
            if (condition()) return now - start;
            const [number, job] = next();
            if (job.at > start + limit) { now = start + limit; return null; }
            now = job.at;
            if (job.every === null) jobs.delete(number);
            else job.at += job.every;
            job.act();
        }
    };
})();"""

NODE = """(() => {
    const {fetch} = window;
    const open = new Set();
    const node = window.node = {
        /** Whether it serves streams: true or false. A proxy may hold them back ("held") or end them ("cut"). */
        streams: true,
        frozen: false, stopped: false, responseMs: 0, state: null, polls: 0, responses: 0, streamsOpened: 0, pollUrls: [],
        /** Sends events on the open streams, unless the node is frozen. */
        sendEvents() {
            if (node.frozen) return;
            for (const source of open) for (const [name, data] of Object.entries(node.state)) source.receive(name, data);
        },
        /** Ends the open streams, like a proxy, or like the system after the process ended. */
        endStreams() {
            for (const source of [...open]) source.fail(0);
        },
        /** Loses the open streams without telling the page, as if the machine had lost power. */
        loseStreams() {
            open.clear();
        },
    };
    window.EventSource = class extends EventTarget {
        static CLOSED = 2;
        readyState = 0;
        constructor() {
            super();
            node.streamsOpened += 1;
            if (node.stopped || node.streams === "cut") return void setTimeout(() => this.fail(0));
            if (!node.streams) return void setTimeout(() => this.fail(2));
            if (node.streams === "held") return;
            open.add(this);
            setTimeout(() => node.sendEvents());
        }
        receive(name, data) { this.dispatchEvent(new MessageEvent(name, {data: JSON.stringify(data)})); }
        /** Ends the stream. A browser reconnects by itself (state 0), unless the node refused the stream (state 2). */
        fail(state) {
            open.delete(this);
            if (this.readyState === 2) return;
            this.readyState = state;
            this.dispatchEvent(new Event("error"));
        }
        close() { this.readyState = 2; open.delete(this); }
    };
    window.fetch = (path, options) => {
        if (!String(path).startsWith("events")) return fetch(path, options);
        return new Promise((resolve, reject) => {
            options.signal.addEventListener("abort", () => reject(options.signal.reason));
            const body = JSON.stringify(node.state);
            node.polls += 1;
            node.pollUrls.push(String(path));
            if (node.stopped) return void reject(new TypeError("Failed to fetch"));
            if (!node.frozen) setTimeout(() => { node.responses += 1; resolve(new Response(body)); }, node.responseMs);
        });
    };
})();"""


@frozen
class SimulatedPage:
    page: Page

    @classmethod
    async def open(
        cls, browser: Browser, url: str, *, streams: bool | Literal["held"], response_ms: int = 0
    ) -> SimulatedPage:
        """Open a dashboard, and wait until it shows the state of its node."""
        simulated = await cls.load(browser, url, streams=streams, response_ms=response_ms)
        assert (
            await simulated.advance_until("document.getElementById('live').dataset.state === 'live'", 1000) is not None
        )
        return simulated

    @classmethod
    async def load(
        cls, browser: Browser, url: str, *, streams: bool | Literal["held"], response_ms: int = 0, before: str = ""
    ) -> SimulatedPage:
        """Open a dashboard, and return at time 0. ``before``: a script that runs before those of the page."""
        page = await browser.open(url)
        state = await page.evaluate("fetch('/events?format=json').then((response) => response.json())")
        settings = json.dumps({"state": state, "streams": streams, "responseMs": response_ms})
        source = f"{CLOCK}\n{NODE}\nObject.assign(window.node, {settings});\n{before}"
        await page.command("Page.addScriptToEvaluateOnNewDocument", source=source)
        # Unlike a reload, this returns after the old document is gone.
        await page.command("Page.navigate", url=url)
        simulated = cls(page)
        await simulated._loaded()
        return simulated

    async def _loaded(self) -> None:
        """Wait for the scripts of the new document. Its own timers do not run."""
        ready = "typeof advanceUntil === 'function' && document.readyState === 'complete'"
        for _ in range(round(COMMAND_TIMEOUT_S / POLL_S)):
            if await self.page.evaluate(ready):
                return
            await deferLater(reactor, POLL_S, lambda: None)
        raise AssertionError("the page does not load")

    async def advance_until(self, condition: str, limit_ms: int) -> int | None:
        """Advance the clock until the condition is true. Return by how much, or None if that is more than the limit."""
        return await self.page.evaluate(f"advanceUntil(() => {condition}, {limit_ms})")

    async def advance(self, ms: int) -> None:
        assert await self.advance_until("false", ms) is None

    async def send_events_every(self, interval_ms: int = round(CLUSTER_INTERVAL_S * 1000)) -> None:
        """Let the node send events on its streams now, and then at this interval."""
        await self.page.evaluate(f"node.sendEvents(); node.timer = setInterval(node.sendEvents, {interval_ms})")

    async def freeze(self) -> None:
        """Let the node send nothing."""
        await self.page.evaluate("node.frozen = true")

    async def change_cluster(self, cluster: dict[str, Any], after_ms: int) -> None:
        """Change the cluster in the node's responses now, and send it on the streams after this time."""
        change = f"node.state.cluster = {json.dumps(cluster)}"
        await self.page.evaluate(f"{change}; setTimeout(node.sendEvents, {after_ms})")

    async def cluster(self) -> dict[str, Any]:
        return await self.page.evaluate("node.state.cluster")
