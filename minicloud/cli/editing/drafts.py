"""A *draft* is the text that ``edit`` gives to the editor. It finds the changes in the saved text.

There are two kinds: ``value_draft`` for one value, and ``folder_draft`` for the keys of a folder.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from codecs import BOM_UTF8
from collections.abc import Mapping, Sequence
from typing import NoReturn

from attrs import field, frozen

from minicloud.cli.display.output import named_keys
from minicloud.cli.settings.names import keys_by_variable


@frozen
class Changes:
    """What the user has changed. The names are relative to the draft's prefix."""

    values: Mapping[str, bytes] = field(factory=dict)  # The changed and the added keys.
    deleted: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.values or self.deleted)


class EmptyText(Exception):
    """The user has saved a text without a value or settings, which cancels the edit."""


@frozen(kw_only=True)
class Draft(ABC):
    """Some keys as they were read, and their text for the editor."""

    prefix: str  # The folder. It is empty for a single value, whose name is the whole key.
    values: Mapping[str, bytes]  # The values that the text shows, by name.
    revisions: Mapping[str, int]  # The revision of each key that was read, also of those that the text leaves out.
    text: bytes
    file_name: str  # Editors choose their syntax highlighting by its ending.

    @abstractmethod
    def changes(self, saved: bytes) -> Changes:
        """Compare a saved text with the values that were read. Raises BadInput and EmptyText."""

    @abstractmethod
    def text_to_keep(self, changes: Changes) -> bytes:
        """Return the file that is kept if these changes are not written."""

    @abstractmethod
    def how_to_continue(self, changes: Changes, path: str, options: Sequence[str]) -> list[str]:
        """Return the lines that tell the user how to write the changes that are kept in ``path``.

        ``options`` are those of ``edit`` that a suggested command must repeat.
        """

    def seen_revisions(self, changes: Changes) -> dict[str, int]:
        """Return the revision that each changed key must still have. A new key has 0."""
        return {name: self.revisions.get(name, 0) for name in (*changes.values, *changes.deleted)}

    def variable_warnings(self, changes: Changes) -> list[str]:
        """Warn of each new key that is a variable's second name."""
        # For example, ``DB_HOST`` is a second name for ``db/host``.
        added = {self.prefix + name for name in changes.values if name not in self.revisions}
        staying = {self.prefix + name for name in self.revisions.keys() - changes.deleted}
        return [
            f"Warning: the keys {named_keys(keys)} give the same variable {variable}, so 'cloudctl run' would fail."
            for variable, keys in keys_by_variable(self.prefix, sorted(added | staying)).items()
            if len(keys) > 1 and not added.isdisjoint(keys)
        ]

    def json_warnings(self, changes: Changes) -> list[str]:
        """Return a warning for each JSON object or array that the changes make invalid."""
        warnings = []
        for name, value in changes.values.items():
            old = self.values.get(name, b"")
            was_document = old.removeprefix(BOM_UTF8).lstrip().startswith((b"{", b"[")) and not _json_error(old)
            if was_document and (error := _json_error(value)):
                warnings.append(f"Warning: {self.prefix + name!r} is no longer valid JSON: {error}.")
        return warnings


def _json_error(value: bytes) -> str:
    """Return why a value is not JSON, or ``""`` if it is. The reason never quotes the value."""
    try:
        json.loads(value, parse_int=str, parse_constant=_reject_constant)
    except json.JSONDecodeError as error:
        return f"see line {error.lineno}, column {error.colno} of the value"
    except (ValueError, RecursionError):
        return "a JSON parser refuses it"
    return ""


def _reject_constant(name: str) -> NoReturn:
    """Refuse ``NaN`` and ``Infinity``, which only Python's parser accepts."""
    raise ValueError(name)
