from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import ensureDeferred
from twisted.internet.interfaces import IListeningPort

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.browser_fixture import running_browser  # noqa: F401 - a fixture
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.real_node import node_with_token
from tests.support.cluster import Cluster, Node, cluster_in


@pytest.fixture
def browser(
    running_browser: Browser,  # noqa: F811
    make_nodes: Callable[..., FakeNodes],
    proxy_ports: list[IListeningPort],
) -> Iterator[Browser]:
    """One browser for all tests. Each test has its own tabs, and fails on errors that it does not expect (``Page.expect_errors``).

    The tabs are closed before the nodes and proxies, because a page reconnects when its stream ends.
    """
    yield running_browser
    assert pytest_twisted.blockon(ensureDeferred(running_browser.close_pages())) == []


@pytest.fixture
def make_nodes() -> Iterator[Callable[..., FakeNodes]]:
    started: list[FakeNodes] = []

    def make(**options: object) -> FakeNodes:
        started.append(FakeNodes(**options))
        return started[-1]

    yield make
    for nodes in started:
        pytest_twisted.blockon(ensureDeferred(nodes.stop_all()))


@pytest.fixture
def nodes(make_nodes: Callable[..., FakeNodes]) -> FakeNodes:
    return make_nodes()


@pytest.fixture
def proxy_ports() -> Iterator[list[IListeningPort]]:
    ports: list[IListeningPort] = []
    yield ports
    for port in ports:
        port.stopListening()


@pytest.fixture
def make_proxy(nodes: FakeNodes, proxy_ports: list[IListeningPort]) -> Callable[[str], tuple[Proxy, str]]:
    """Return a function that starts a proxy for node1, and returns it with the URL of the dashboard behind it."""

    def make(streams: str) -> tuple[Proxy, str]:
        proxy = Proxy(nodes.address("node1"), streams)
        port = reactor.listenTCP(0, proxy, interface="127.0.0.1")
        proxy_ports.append(port)
        return proxy, f"http://127.0.0.1:{port.getHost().port}/dashboard"

    return make


@pytest.fixture
def cluster(browser: Browser, tmp_path: Path) -> Iterator[Cluster]:
    """Three real nodes."""
    with cluster_in(tmp_path) as three:
        yield three


@pytest.fixture(scope="module")
def shared_node(running_browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:  # noqa: F811
    """A real node with a token, which the tests of one file share."""
    with node_with_token(tmp_path_factory.mktemp("node")) as node:
        yield node


@pytest.fixture(scope="module")
def node(shared_node: Node) -> Node:
    return shared_node
