"""A headless Chromium, controlled with the DevTools protocol over a pipe. Each message ends with NUL."""

import base64
import json
import os
import re
import shutil
import sys
from pathlib import Path
from typing import Any

from attrs import define, field
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ProcessProtocol
from twisted.internet.task import deferLater

from tests.support.processes import folder_for_sockets

COMMAND_TIMEOUT_S = 120.0
"""Only ends a hang. On a busy machine, a browser starts slowly, and one script may walk a whole tree, frame by frame."""

REPORT_TIMEOUT_S = 10.0

SHOWN_OUTPUT_BYTES = 1000

FLAGS = (
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--in-process-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # Even if a test of injected HTML fails, the browser must reach only the tests' own servers.
    "--proxy-server=direct://",  # The headless shell ignores --no-proxy-server.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
    "--disable-dev-shm-usage",
    "--remote-debugging-pipe",
    # One process for all pages: starting one for each took a fifth of the time.
    "--process-per-site",
    "--renderer-process-limit=1",
)


SHELL = "chromium-headless-shell"
SHELL_FLAGS = ("--single-process",)
"""Nearly halves the processor time of a page. Other builds of Chromium do not support it."""

BROWSERS = (SHELL, "chromium", "chromium-browser", "google-chrome")
"""Debian's headless shell, which has no windows, needs half the processor time of the others."""

GONE = "ERR_(CONNECTION|EMPTY|INCOMPLETE|SOCKET_NOT_CONNECTED)"
"""The errors of requests to a server that stops. Which one it is depends on the progress of the request."""

PROBE_FOR_SERVICES = re.compile(r"status of 401 .*/kv\?prefix=rollout%2F&.*&stale=true$")
"""Not a fault. A page without a token cannot know whether the cluster has ``auth_reads``. So it asks
once for the records of the services, to mark a failed service in its header."""
PROBE_FOR_ALL_KEYS = re.compile(r"status of 403 .*/kv\?keys_only=true&limit=1&stale=true$")
"""Not a fault either. The page asks once whether a token with prefixes may read all keys."""

KEY_CODES = {"Tab": 9, "Enter": 13, "Escape": 27, "ArrowRight": 39}
"""For keys to which the browser itself reacts."""
CTRL, SHIFT = 2, 8

AIM = """(find) => {
    const element = find();
    if (!element?.checkVisibility({opacityProperty: true, visibilityProperty: true})) return null;
    const middle = () => {
        const box = element.getClientRects()[0];
        const [x, y] = [box.left + box.width / 2, box.top + box.height / 2];
        return element.contains(document.elementFromPoint(x, y)) ? {x, y} : null;
    };
    if (!middle()) element.scrollIntoView({block: "center", inline: "center", behavior: "instant"});
    const point = middle();
    if (!point) return null;
    const aim = window.aim = {...point, missed: false, over: new AbortController()};
    for (const kind of ["mousedown", "mouseup", "click"]) {
        addEventListener(kind, (event) => {
            aim.missed ||= !find()?.contains(event.target);
            if (aim.missed) {
                event.preventDefault();
                event.stopImmediatePropagation();
            } else if (kind === "click") aim.over.abort();
        }, {capture: true, signal: aim.over.signal});
    }
    return aim;
}"""
"""Finds where a user can click an element, if it is visible and not covered. If the page moves before the mouse arrives, the click is
kept from hitting something else."""

AIMS = 10
"""How often an element may move away from the mouse."""


def find_browser() -> str | None:
    """Return the path of MINICLOUD_BROWSER or of an installed Chromium, or None."""
    if sys.platform == "win32":
        return None
    named = os.environ.get("MINICLOUD_BROWSER")
    found = [path for name in ((named,) if named else BROWSERS) if (path := shutil.which(name))]
    assert found or not named, f"MINICLOUD_BROWSER={named}: program not found"
    return found[0] if found else None


class BrowserEnded(Exception):
    """The browser's process has ended. The message has its last words."""


@define(eq=False)
class Browser(ProcessProtocol):
    """The process."""

    ended: Deferred[None] = field(factory=Deferred)
    _buffer: bytes = b""
    _printed: bytes = b""
    """The end of its stdout and stderr."""
    _end: BrowserEnded | None = None
    _number: int = 0
    _waiting: dict[int, Deferred[Any]] = field(factory=dict)
    pages: dict[str, "Page"] = field(factory=dict)
    """The open tabs, by session."""
    _saved: "Deferred[None] | None" = None

    @classmethod
    def start(cls, program: str, profile: Path) -> "Browser":
        browser = cls()
        flags = FLAGS + SHELL_FLAGS if Path(program).name == SHELL else FLAGS
        command = [program, *flags, f"--user-data-dir={profile}", "about:blank"]
        descriptors = {0: "w", 1: "r", 2: "r", 3: "w", 4: "r"}
        variables = os.environ | {"TMPDIR": folder_for_sockets()}
        reactor.spawnProcess(browser, program, command, env=variables, childFDs=descriptors)
        return browser

    def childDataReceived(self, descriptor: int, data: bytes) -> None:
        if descriptor != 4:
            self._printed = (self._printed + data)[-SHOWN_OUTPUT_BYTES:]
            return
        *messages, self._buffer = (self._buffer + data).split(b"\0")
        for message in messages:
            self._received(json.loads(message))

    def _received(self, message: dict[str, Any]) -> None:
        waiting = self._waiting.pop(message.get("id", 0), None)
        page = self.pages.get(message.get("sessionId", ""))
        if waiting is not None:
            waiting.callback(message)
        elif page is not None:
            page.handle_event(message)
        elif message.get("params", {}).get("state") == "completed" and self._saved is not None:
            saved, self._saved = self._saved, None
            saved.callback(None)

    def processEnded(self, reason: Any) -> None:
        printed = self._printed.decode(errors="replace").strip()
        self._end = BrowserEnded(printed or reason.getErrorMessage())
        waiting, self._waiting = self._waiting, {}
        for result in waiting.values():
            if not result.called:  # by its timeout
                result.errback(self._end)
        self.ended.callback(None)

    async def command(self, method: str, session: str | None = None, **parameters: Any) -> dict[str, Any]:
        """Send a command, and return its result. Raises BrowserEnded."""
        if self._end is not None:
            raise self._end
        self._number += 1
        message: dict[str, Any] = {"id": self._number, "method": method, "params": parameters}
        if session is not None:
            message["sessionId"] = session
        result: Deferred[Any] = Deferred()
        self._waiting[self._number] = result
        self.transport.writeToChild(3, json.dumps(message).encode() + b"\0")
        message = await result.addTimeout(COMMAND_TIMEOUT_S, reactor)
        assert "error" not in message, message
        return message["result"]

    async def open(self, url: str, width: int = 900, height: int = 600) -> "Page":
        """Open a tab. A larger one takes more processor time."""
        target = (await self.command("Target.createTarget", url="about:blank"))["targetId"]
        session = (await self.command("Target.attachToTarget", targetId=target, flatten=True))["sessionId"]
        page = self.pages[session] = Page(self, session, target)
        for domain in ("Runtime.enable", "Log.enable", "Page.enable", "Network.enable"):
            await page.command(domain)
        await page.resize(width, height)
        await page.command("Page.navigate", url=url)
        await page.until("document.readyState === 'complete'")
        return page

    async def save_to(self, folder: Path) -> "Deferred[None]":
        """Let pages save files in this folder. The returned Deferred fires when the next file is complete."""
        await self.command(
            "Browser.setDownloadBehavior", behavior="allow", downloadPath=str(folder), eventsEnabled=True
        )
        self._saved = Deferred()
        return self._saved.addTimeout(COMMAND_TIMEOUT_S, reactor)

    async def close_pages(self) -> list[str]:
        """Close all tabs, and return their unexpected and missing errors."""
        errors: list[str] = []
        while self.pages:
            session, page = next(iter(self.pages.items()))
            await page.until_expected_errors()
            del self.pages[session]
            await self.command("Target.closeTarget", targetId=page.target)
            errors += page.errors()
        return errors

    async def stop(self) -> None:
        """Close the pipe, which ends the browser. A signal might only reach a script that started it."""
        if self._end is None:
            self.transport.closeChildFD(3)
        await self.ended


@define(eq=False)
class Page:
    """One tab."""

    browser: Browser
    session: str
    target: str
    console: list[str] = field(factory=list)
    """Errors, and violations of the content security policy."""
    failures: list[str] = field(factory=list)
    """Failed requests, except cancelled ones."""
    requests: dict[str, str] = field(factory=dict)
    """The URLs of all requests, by id."""
    _expected: list[str] = field(factory=list)
    _loaded: Deferred[None] | None = None
    _snapshot_chunks: list[str] = field(factory=list)

    def expect_errors(self, *patterns: str) -> None:
        """Require errors that match each of these regular expressions. The test fails on any other error."""
        self._expected += patterns

    def errors(self) -> list[str]:
        """Return unexpected errors, and the patterns of missing ones."""
        probes = (PROBE_FOR_SERVICES, PROBE_FOR_ALL_KEYS)
        found = [line for line in self.console + self.failures if not any(probe.search(line) for probe in probes)]
        unexpected = [line for line in found if not any(re.search(pattern, line) for pattern in self._expected)]
        missing = [pattern for pattern in self._expected if not any(re.search(pattern, line) for line in found)]
        return unexpected + [f"missing error: {pattern}" for pattern in missing]

    async def until_expected_errors(self) -> None:
        """Give the browser time to report the expected errors. It reports a rejected promise later than the page shows it."""
        limit = reactor.seconds() + REPORT_TIMEOUT_S
        while any(line.startswith("missing error") for line in self.errors()) and reactor.seconds() < limit:
            await deferLater(reactor, 0.02)

    def handle_event(self, message: dict[str, Any]) -> None:
        parameters = message.get("params", {})
        match message.get("method"):
            case "Runtime.exceptionThrown":
                self.console.append(str(parameters["exceptionDetails"]))
            case "Log.entryAdded" if parameters["entry"]["level"] == "error":
                entry = parameters["entry"]
                self.console.append(f"{entry.get('source')}: {entry['text']} {entry.get('url')}")
            case "Runtime.consoleAPICalled" if parameters["type"] in ("error", "warning", "assert"):
                self.console.append(f"console.{parameters['type']}: {parameters['args']}")
            case "Page.loadEventFired" if self._loaded is not None and not self._loaded.called:
                self._loaded.callback(None)
            case "Page.javascriptDialogOpening":
                self.console.append(f"dialog: {parameters['type']} {parameters['message']}")
            case "HeapProfiler.addHeapSnapshotChunk":
                self._snapshot_chunks.append(parameters["chunk"])
            case "Network.requestWillBeSent":
                self.requests[parameters["requestId"]] = parameters["request"]["url"]
            case "Network.loadingFailed" if not parameters.get("canceled"):
                url = self.requests.get(parameters["requestId"])
                self.failures.append(f"request failed: {parameters['errorText']} {url}")

    def next_load(self) -> Deferred[None]:
        """Fire when the tab has loaded its next document."""
        self._loaded = Deferred()
        return self._loaded.addTimeout(COMMAND_TIMEOUT_S, reactor)

    async def command(self, method: str, **parameters: Any) -> dict[str, Any]:
        return await self.browser.command(method, self.session, **parameters)

    async def resize(self, width: int, height: int) -> None:
        await self.command(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False
        )

    async def set_colour_scheme(self, scheme: str) -> None:
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        await self.command("Emulation.setEmulatedMedia", features=features)

    async def evaluate(self, expression: str) -> Any:
        response = await self.command(
            "Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True, userGesture=True
        )
        assert "exceptionDetails" not in response, response["exceptionDetails"]
        return response["result"].get("value")

    async def until(self, condition: str, within_ms: int = 30_000) -> None:
        """Wait until this JavaScript condition is true."""
        waiting = f"""(async () => {{
            const limit = Date.now() + {within_ms};
            while (!({condition})) {{
                if (Date.now() > limit) return document.body.innerText;
                await new Promise((resolve) => setTimeout(resolve, 20));
            }}
            return null;
        }})()"""
        text = await self.evaluate(waiting)
        assert text is None, f"{condition} is still false; the page shows:\n{text}"

    async def text(self, element: str) -> str:
        return await self.evaluate(f"document.getElementById({json.dumps(element)}).textContent")

    async def until_text(self, element: str, text: str) -> None:
        """Wait until an element contains this text."""
        await self.until(f"document.getElementById({json.dumps(element)}).textContent.includes({json.dumps(text)})")

    async def focused(self) -> str:
        """Return the id of the element that has the focus."""
        return await self.evaluate("document.activeElement.id")

    async def fill(self, element: str, text: str) -> None:
        """Replace the text of a field, once a user could. A hidden field would not take the focus."""
        await self.until(f"document.getElementById({json.dumps(element)}).checkVisibility()")
        await self.evaluate(
            f"""(() => {{
                const field = document.getElementById({json.dumps(element)});
                field.focus();
                field.value = {json.dumps(text)};
                field.dispatchEvent(new Event("input", {{bubbles: true}}));
            }})()"""
        )

    async def click(self, element: str) -> None:
        """Click the element with this id, or its label."""
        await self.click_on(f"((one) => one?.labels?.[0] ?? one)(document.getElementById({json.dumps(element)}))")

    async def click_on(self, element: str, *, count: int = 1, within_ms: int = 30_000) -> None:
        """Click with the mouse on what this JavaScript expression finds, once a user could. ``count``: 2 for a double click's second."""
        await self.evaluate(f"window.canBeClicked = {AIM}")
        for _ in range(AIMS):
            await self.until(f"canBeClicked(() => {element})", within_ms)
            point = await self.evaluate("({x: aim.x, y: aim.y})")
            for kind in ("mousePressed", "mouseReleased"):
                await self.command("Input.dispatchMouseEvent", type=kind, button="left", clickCount=count, **point)
            if not await self.evaluate("window.aim?.over.abort(), window.aim?.missed"):
                return
        raise AssertionError(f"{element} keeps moving away from the mouse")

    async def type(self, text: str) -> None:
        """Type into the element that has the focus."""
        await self.command("Input.insertText", text=text)

    async def press(self, key: str, modifiers: int = 0) -> None:
        """Press a key. ``modifiers``: CTRL or SHIFT."""
        text = {"Enter": "\r", " ": " "}.get(key, "")
        for kind in ("keyDown", "keyUp"):
            more = {"text": text} if text and kind == "keyDown" and not modifiers else {}
            await self.command(
                "Input.dispatchKeyEvent",
                type=kind,
                key=key,
                code=key,
                windowsVirtualKeyCode=KEY_CODES.get(key, 0),
                modifiers=modifiers,
                **more,
            )

    async def heap_snapshot(self) -> dict[str, Any]:
        """Return V8's description of every object that survives a garbage collection."""
        await self.command("HeapProfiler.takeHeapSnapshot")
        chunks, self._snapshot_chunks = self._snapshot_chunks, []
        return json.loads("".join(chunks))

    async def screenshot(self, path: Path, full: bool = True) -> None:
        picture = await self.command("Page.captureScreenshot", format="png", captureBeyondViewport=full)
        path.write_bytes(base64.b64decode(picture["data"]))
