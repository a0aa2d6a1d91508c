"""Makes the files with the keys that encrypt the nodes' data folders.

Each new file gets a new name. So if the user copies the files of an outdated or a second cluster
folder to a node, they cannot replace the only key of its data.
"""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from pathlib import Path

import click
from attrs import frozen

from minicloud.cli.provisioning.node_configs import CONFIG_FILE
from minicloud.cli.provisioning.node_folders import NodeFolder, reading
from minicloud.parsing.data_key_lines import PLAIN, data_keys_in, key_id
from minicloud.parsing.text import decode, to_utf8

SETTING = "data_key_file"


@frozen(repr=False)
class KeyFile:
    name: str
    keys: tuple[str, ...]  # The first one encrypts.

    @classmethod
    def generate(cls, older_keys: Sequence[str] = ()) -> KeyFile:
        return cls(f"data-{secrets.token_hex(6)}.key", (secrets.token_hex(32), *older_keys))

    @property
    def id(self) -> str:
        return key_id(self.keys[0])

    @property
    def content(self) -> bytes:
        return "".join(f"{key}\n" for key in self.keys).encode("ascii")


def keys_in(folders: Sequence[NodeFolder]) -> list[str]:
    """Return the keys of all these nodes, each once. Raises OSError and click.ClickException."""
    found: list[str] = []
    for folder in folders:
        config = folder.path / CONFIG_FILE
        if folder.config.settings.get("relative_to") != "config":
            raise click.ClickException(
                f"{config} lacks 'relative_to: config', so the node would not find a key file beside it. "
                "Nothing was changed."
            )
        if not folder.config.settings.get(SETTING):
            continue
        if (file := key_file_in(folder)) is None:
            raise click.ClickException(
                f"{config}: {SETTING} names no file in that directory, and the new file needs the old keys. "
                "Copy the node's key file there, and name it in that setting. Nothing was changed."
            )
        with reading(file) as content:
            found += data_keys_in(decode(to_utf8(content)))
    return [key for key in dict.fromkeys(found) if key != PLAIN]


def key_file_in(folder: NodeFolder) -> Path | None:
    """Return the file that the node's config names, if it lies beside that config."""
    named = Path(str(folder.config.settings.get(SETTING) or ""))
    return folder.path / named if named.parent == Path() and (folder.path / named).is_file() else None
