"""A clone in OneDrive, for a user whose local application data is in the test's folder."""

from pathlib import Path

import pytest


def local_data_variables(tmp_path: Path) -> dict[str, str]:
    """Return the variables that put the local application data into ``local``, on every system."""
    return dict.fromkeys(("LOCALAPPDATA", "XDG_DATA_HOME"), str(tmp_path / "local"))


def synced_folder(tmp_path: Path) -> Path:
    """Create a folder in OneDrive. Its name needs quotes in every shell."""
    clone = tmp_path / "OneDrive" / "Ann's café"
    clone.mkdir(parents=True)
    return clone


def enter_synced_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Make a new folder in OneDrive the working folder of this process, and return it."""
    for name, value in local_data_variables(tmp_path).items():
        monkeypatch.setenv(name, value)
    clone = synced_folder(tmp_path)
    monkeypatch.chdir(clone)
    return clone
