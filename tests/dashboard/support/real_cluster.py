"""The dashboards of three real nodes, and traffic for their plots."""

from __future__ import annotations

import http.client
import math
import threading
import time
import urllib.parse
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import count

from attrs import define, field

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.cluster_page import LIVE
from tests.support.cluster import Cluster

RESPONSE_TIMEOUT_S = 10.0
WAVE_S = 120.0
"""The period of the load. The plots have a point for every five seconds, so a short wave would be a zigzag."""


def dashboard_url(cluster: Cluster, name: str, view: str = "cluster") -> str:
    return f"http://127.0.0.1:{cluster.members[name].http_port}/dashboard#{view}"


async def open_dashboard(browser: Browser, cluster: Cluster, name: str, width: int = 1280) -> Page:
    """Open a node's dashboard, and wait until it is live and shows all members."""
    page = await browser.open(dashboard_url(cluster, name), width=width)
    await page.until(LIVE)
    await page.until(f"document.querySelectorAll('.node').length === {len(cluster.suffrages(name))}")
    return page


@define
class WavyLoad:
    """Sends requests to one node. The pauses between them change, and so the plots have waves."""

    port: int
    values: Mapping[str, str]
    """Keys and values to write repeatedly."""
    pause_s: float = 0.004
    _stopped: threading.Event = field(factory=threading.Event)

    def run(self) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=RESPONSE_TIMEOUT_S)
        keys = list(self.values)
        for number in count():
            key = keys[number // 3 % len(keys)]  # Every third request is a write.
            with suppress(OSError, http.client.HTTPException):
                self._send(connection, key, number)
            wave = 3 + math.sin(math.tau * time.monotonic() / WAVE_S)
            if self._stopped.wait(self.pause_s * wave):
                connection.close()
                return

    def _send(self, connection: http.client.HTTPConnection, key: str, number: int) -> None:
        path = f"/kv/{urllib.parse.quote(key, safe='')}?forward"
        if number % 3 == 0:
            connection.request("PUT", path, self.values[key].encode())
        elif number % 61 == 1:
            connection.request("DELETE", "/kv/scratch?forward")
        else:
            connection.request("GET", path.removesuffix("?forward"))
        connection.getresponse().read()

    def stop(self) -> None:
        self._stopped.set()


@contextmanager
def traffic(cluster: Cluster, name: str, values: Mapping[str, str]) -> Iterator[None]:
    """Send requests to a node in the background."""
    requests = WavyLoad(cluster.members[name].http_port, values)
    thread = threading.Thread(target=requests.run)
    thread.start()
    try:
        yield
    finally:
        requests.stop()
        thread.join()
