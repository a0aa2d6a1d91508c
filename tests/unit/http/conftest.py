import pytest

from tests.unit.http.stage import EchoServer


@pytest.fixture
def stage():
    return EchoServer()


@pytest.fixture
def make_stage():
    return EchoServer
