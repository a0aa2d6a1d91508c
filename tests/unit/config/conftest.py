"""Write a config file in a temporary folder and load it."""

from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from minicloud.config import ConfigError, Settings, load_settings

MINIMAL = "node_id: node1\nlisten_addr: 127.0.0.1:9001\n"


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Settings]:
    """Return a function that loads config text from a temporary folder. Unless ``whole``, it adds the two required keys."""
    monkeypatch.chdir(tmp_path)

    def load_text(text: str | bytes = "", environ: Mapping[str, str] | None = None, *, whole: bool = False) -> Settings:
        content = text.encode() if isinstance(text, str) else text
        Path("node.yaml").write_bytes(content if whole else MINIMAL.encode() + content)
        return load_settings(Path("node.yaml"), environ or {})

    return load_text


@pytest.fixture
def complaint(load: Callable[..., Settings]) -> Callable[..., str]:
    """Return a function that loads an invalid config and returns the error, which must be one line."""

    def complain(text: str | bytes = "", environ: Mapping[str, str] | None = None, *, whole: bool = False) -> str:
        with pytest.raises(ConfigError) as caught:
            load(text, environ, whole=whole)
        line = str(caught.value)
        assert "\n" not in line
        return line

    return complain
