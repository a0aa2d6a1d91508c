"""The fixtures ``minicloud`` and ``minicloud_url`` for users' tests.

pytest loads this module in every run, so it imports nothing more until a test asks for a fixture.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from minicloud.client import Client

START_S = 60.0
"""How long the node may take to start, in seconds. It needs one or two on an idle machine, but CI machines are rarely idle."""

_POLL_S = 0.02

_EMPTY = pytest.StashKey[Callable[[], object]]()
"""Empties the store, while the node runs."""


@pytest.fixture(scope="session")
def minicloud_url(pytestconfig: pytest.Config) -> Iterator[str]:
    """The address of a real minicloud node. It starts once in each process of the test run, and is empty when a test begins."""
    import io
    import os
    import tempfile
    import time
    from contextlib import ExitStack, suppress
    from pathlib import Path

    from minicloud.cli.local_cluster import LocalNode, free_ports
    from minicloud.client import Client, Unavailable

    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="minicloud-"))
        ports = stack.enter_context(free_ports(1))
        node = LocalNode(Path(folder), ports, ports[0])
        # The user's variables are meant for a real cluster.
        node.start(
            {name: value for name, value in os.environ.items() if not name.startswith(("MINICLOUD_", "AUTH_TOKEN"))}
        )
        stack.callback(node.wait, 0.0)
        kv = stack.enter_context(Client(node.url, timeout_s=START_S))
        empty, until = b"", time.monotonic() + START_S
        while not empty:
            if (death := node.death()) or time.monotonic() > until:
                log = node.log.read_text("utf-8", "replace")
                pytest.fail(f"The minicloud node {death or 'did not start in time'}:\n{log}", pytrace=False)
            time.sleep(_POLL_S)
            with suppress(Unavailable):
                empty = b"".join(kv.backup())
        # A restore also ends the leases and locks that the last test has left.
        pytestconfig.stash[_EMPTY] = lambda: kv.restore(io.BytesIO(empty))
        stack.callback(pytestconfig.stash.__delitem__, _EMPTY)
        yield node.url


@pytest.fixture
def minicloud(minicloud_url: str, pytestconfig: pytest.Config) -> Iterator[Client]:
    """A ``minicloud.Client`` on a real node with an empty store."""
    from minicloud.client import Client

    if (
        _EMPTY in pytestconfig.stash
    ):  # Otherwise, the user has replaced ``minicloud_url``, and that store is not ours to empty.
        pytestconfig.stash[_EMPTY]()
    with Client(minicloud_url) as client:
        yield client


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Empty the store for a test that asks only for the address."""
    names = getattr(item, "fixturenames", ())
    if "minicloud_url" in names and "minicloud" not in names and _EMPTY in item.config.stash:
        item.config.stash[_EMPTY]()
