import pytest

from minicloud.kv import ordered


@pytest.fixture
def small_blocks(monkeypatch):
    """Make stores with a few keys have several blocks."""
    monkeypatch.setattr(ordered, "MAX_BLOCK_KEYS", 4)
