"""The three clients offer the same, and show it."""

import inspect
import pydoc
from typing import get_type_hints
from unittest.mock import AsyncMock, Mock

import pytest

from minicloud.client import Client
from tests.support.clients import CLIENTS


def methods(kind):
    return {name: found for name, found in inspect.getmembers(kind, inspect.isfunction) if not name.startswith("_")}


@pytest.mark.parametrize("kind", CLIENTS[1:])
def test_all_have_the_same_methods_with_the_same_arguments(kind):
    ours, blocking = (
        {name: list(inspect.signature(method).parameters.values()) for name, method in methods(each).items()}
        for each in (kind, Client)
    )
    assert ours == blocking


@pytest.mark.parametrize("kind", CLIENTS)
def test_help_shows_the_real_arguments(kind):
    shown = pydoc.render_doc(kind, renderer=pydoc.plaintext)
    assert "*arg" not in shown and "**" not in shown
    assert inspect.signature(kind).parameters == inspect.signature(kind.from_env).parameters
    assert "servers" in inspect.signature(kind).parameters


@pytest.mark.parametrize("kind", CLIENTS)
def test_the_annotations_can_be_evaluated(kind):
    hints = {name: get_type_hints(method) for name, method in methods(kind).items()}
    assert hints["put"]["return"].__name__ == "PutResult"


def test_a_mock_of_the_blocking_client_has_no_coroutines():
    mock = Mock(spec=Client)
    for name, method in methods(Client).items():
        assert not isinstance(getattr(mock, name), AsyncMock), name
        assert not inspect.iscoroutinefunction(inspect.unwrap(method)), name  # What Mock asks since Python 3.13.


@pytest.mark.parametrize("kind", CLIENTS)
def test_an_argument_overrides_the_environment(kind, monkeypatch):
    monkeypatch.setenv("MINICLOUD_SERVER", "a:1")
    clients = [kind.from_env(), kind.from_env("b:1"), kind.from_env(servers="c:1")]
    assert [kv._session.router.configured for kv in clients] == [(f"http://{name}:1",) for name in "abc"]
