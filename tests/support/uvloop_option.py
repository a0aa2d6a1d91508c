"""The option ``--uvloop``: run only the tests that use asyncio, and run them on uvloop.

uvicorn prefers that loop, whose timers and transports differ from those of asyncio.
"""

from __future__ import annotations

import asyncio
import inspect
import re

import pytest

USES_ASYNCIO = re.compile(r"asyncio|Async")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--uvloop", action="store_true", help="run only the tests that use asyncio, on uvloop")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("--uvloop"):
        import uvloop

        # Python 3.14 deprecates the policies for event loops.
        asyncio.new_event_loop = uvloop.new_event_loop
        asyncio.events.new_event_loop = uvloop.new_event_loop
        with asyncio.Runner() as runner:
            assert isinstance(runner.get_loop(), uvloop.Loop)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("--uvloop"):
        items[:] = [item for item in items if USES_ASYNCIO.search(item.name + inspect.getsource(item.obj))]
