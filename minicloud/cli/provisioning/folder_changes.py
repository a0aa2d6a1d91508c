"""Changes several files in the folder of ``cloudctl init`` as one unit.

A *run* is one execution of ``cloudctl init``. It first writes all new content into a *staging*
folder of its own. The last file that it writes there is the plan::

    prod/.init-3f9a01c2/new/node4/…               a new folder, which is renamed into place
    prod/.init-3f9a01c2/changed/node1/node.yaml   the new content of a file
    prod/.init-3f9a01c2/plan.json                 the arguments, folders to rename, and messages

Only then does the run carry out the plan. Each step removes its files from the staging folder, so
the files that are still there show what remains to be done. If a run is interrupted, the next run
deals with the staging folder that was left behind:

- If the folder has no plan, nothing outside it was changed yet. The folder is deleted, including
  the private keys in it.
- If the folder has a plan, the plan is completed. It is never rolled back, because some of its
  files may be in use by now.

A run creates its staging folder before it reads anything, and then takes over all other staging
folders by renaming them. So if two runs overlap, at least one fails, and neither overwrites what
the other has written.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import click
from attrs import Factory, define

from minicloud.cli.display.output import write_message
from minicloud.cli.formats.files import open_output
from minicloud.cli.provisioning.private_folders import IGNORE_ALL, IGNORE_FILE
from minicloud.common.system.held_files import when_released

STAGING_PREFIX = ".init-"

_NEW = "new"
_CHANGED = "changed"
_PLAN = "plan.json"

_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"
_PRIVATE_KEY = b"PRIVATE KEY-----"
_READABLE_BY_ALL = 0o644

_NOT_FINISHED = "The change is not finished: remove the cause, and run the same command again."


@define
class FolderChange:
    """What one run changes. All paths are relative to the cluster's folder, with ``/``."""

    new_folders: dict[str, dict[str, bytes]] = Factory(dict)  # by folder name, and then by file name
    changed_files: dict[str, bytes] = Factory(dict)
    set_aside: dict[str, str] = Factory(dict)  # the old and the new path of each renamed folder
    lines: list[str] = Factory(list)  # the messages for the user
    hides_from_git: bool = False  # Whether the cluster's folder itself gets an IGNORE_FILE.

    def include(self, other: FolderChange) -> None:
        self.new_folders |= other.new_folders
        self.changed_files |= other.changed_files
        self.set_aside |= other.set_aside
        self.lines += other.lines
        self.hides_from_git |= other.hides_from_git


def carry_out(folder: Path, request: str, plan: Callable[[], FolderChange]) -> list[str]:
    """Make the change that ``plan`` returns, and return the lines to show.

    ``request`` identifies the user's arguments. If an interrupted run had the same arguments, that
    run is finished, and ``plan`` is not called. Raises OSError and click.ClickException.
    """
    staging = _new_staging_name(folder)
    staging.mkdir(0o700)
    try:
        for leftover in _take_leftovers(folder, staging):
            finished_request, finished_lines = _finish(folder, leftover)
            if finished_request == request:
                return finished_lines
            if finished_request:
                for line in ["An interrupted run is finished now. It said:", *finished_lines]:
                    write_message(line)
        change = plan()
        _check_names_are_free(folder, change)
        _stage(staging, request, change)
        _finish_own(folder, staging)
    finally:
        if not (staging / _PLAN).exists():
            _discard(staging)
    return change.lines


def _new_staging_name(folder: Path) -> Path:
    return folder / f"{STAGING_PREFIX}{secrets.token_hex(4)}"


def _take_leftovers(folder: Path, own: Path) -> list[Path]:
    """Rename the staging folders of other runs, and return the new paths.

    If one of those runs is still in progress, it fails at its next step.
    """
    found = [each for each in folder.glob(f"{STAGING_PREFIX}*") if each != own and each.is_dir()]
    return [_rename(each, _new_staging_name(folder)) for each in found if not each.is_symlink()]


def _check_names_are_free(folder: Path, change: FolderChange) -> None:
    for name in change.new_folders:
        target = folder / name
        is_empty_folder = target.is_dir() and not target.is_symlink() and not any(target.iterdir())
        if (target.exists() or target.is_symlink()) and not is_empty_folder:
            raise click.ClickException(f"{target} exists, and nothing was changed. Move it away, or use another name.")


def _stage(staging: Path, request: str, change: FolderChange) -> None:
    staged = {f"{_CHANGED}/{path}": content for path, content in change.changed_files.items()}
    for name, files in change.new_folders.items():
        staged |= {f"{_NEW}/{name}/{file}": content for file, content in files.items()}
        # Each folder needs its own .gitignore, because users copy the folders to other places
        # separately.
        staged[f"{_NEW}/{name}/{IGNORE_FILE}"] = IGNORE_ALL
    for path, content in staged.items():
        target = staging / path
        # Do not use ``parents=True``: it would recreate ``staging`` if another run has taken it
        # over.
        target.parent.parent.mkdir(0o700, exist_ok=True)
        target.parent.mkdir(0o700, exist_ok=True)
        _write(target, content)
    if change.hides_from_git:
        _write(staging / IGNORE_FILE, IGNORE_ALL)
    plan = {"request": request, "set_aside": change.set_aside, "lines": change.lines}
    _write(staging / _PLAN, json.dumps(plan).encode())


def _finish_own(folder: Path, staging: Path) -> None:
    try:
        finished_request, _ = _finish(folder, staging)
    except OSError as error:
        raise click.ClickException(f"{error.filename or folder}: {error.strerror or error}. {_NOT_FINISHED}") from None
    except click.UsageError as error:  # from ``open_output``
        raise click.ClickException(f"{error.message}. {_NOT_FINISHED}") from None
    if not finished_request:
        raise click.ClickException(f"another 'cloudctl init' is changing {folder}; run this command again")


def _finish(folder: Path, staging: Path) -> tuple[str, list[str]]:
    """Carry out the remaining steps, and delete the staging folder.

    Return the plan's request and messages, which are empty if the staging folder has no plan.
    """
    plan_file = staging / _PLAN
    if not plan_file.exists():
        _discard(staging)
        return "", []
    plan = json.loads(plan_file.read_bytes())
    if (staging / IGNORE_FILE).exists():
        _rename(staging / IGNORE_FILE, folder / IGNORE_FILE)
    for old, new in plan["set_aside"].items():
        if (folder / old).exists() and not (folder / new).exists():
            (folder / new).parent.mkdir(0o700, exist_ok=True)
            _rename(folder / old, folder / new)
    for staged in sorted(staging.glob(f"{_NEW}/*")):
        with suppress(FileNotFoundError):
            # This fails unless the folder is empty, so no data is ever replaced.
            when_released((folder / staged.name).rmdir)
        _rename(staged, folder / staged.name)
    for staged in sorted(staging.glob(f"{_CHANGED}/*/*")):
        target = folder / staged.parent.name / staged.name
        # Delete the temporary files that an interrupted ``open_output`` has left behind.
        for unfinished in target.parent.glob(f"{target.name}.????????.part"):
            when_released(unfinished.unlink)
        _write(target, staged.read_bytes())
        when_released(staged.unlink)
    _discard(staging / _NEW)
    _discard(staging / _CHANGED)
    when_released(plan_file.unlink)
    _discard(staging)
    return plan["request"], plan["lines"]


def _discard(folder: Path) -> None:
    """Delete a staging folder. If somebody has started a node in it, that node's ``data`` stays."""
    with suppress(OSError):
        for each in folder.iterdir():
            # Directly inside _NEW and _CHANGED, "data" is not a data folder. It holds the staged
            # files of a node that happens to be called "data".
            is_data = each.name == "data" and folder.name not in (_NEW, _CHANGED)
            if is_data and not each.is_symlink():  # In OneDrive, it is a file that names the folder.
                continue
            if each.is_symlink() or not each.is_dir():
                when_released(each.unlink)
            else:
                _discard(each)
        folder.rmdir()


def _rename(old: Path, new: Path) -> Path:
    return when_released(lambda: old.rename(new))


def _write(path: Path, content: bytes) -> None:
    """Only the owner can read the file, unless it is a certificate, which is public."""
    with open_output(str(path)) as file:
        file.write(content)
    if content.startswith(_CERTIFICATE) and _PRIVATE_KEY not in content:
        # Prometheus, for example, runs as a different user and must read the CA file. ``cp``
        # preserves the mode when the user copies the file.
        path.chmod(_READABLE_BY_ALL)
