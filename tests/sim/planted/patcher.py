"""Plants a bug in production code, and removes it again."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from attrs import frozen
from msgspec.structs import replace

from minicloud.node.driver import Driver
from minicloud.raft.table import REACTIONS


class Patcher:
    """Replaces attributes of modules and classes, and restores them."""

    def __init__(self) -> None:
        self._undo: list[Callable[[], None]] = []

    def set(self, owner: Any, name: str, value: Any) -> None:
        """Replace an attribute that the module or class defines itself."""
        before = vars(owner)[name]  # getattr would bind properties and class methods
        self._undo.append(lambda: setattr(owner, name, before))
        setattr(owner, name, value)

    def react(self, reaction: Callable[..., None], other: Callable[..., None]) -> None:
        """Replace the reaction to a message in all roles that use it."""
        for key, known in REACTIONS.items():
            if known is reaction:
                self._undo.append(lambda key=key: REACTIONS.__setitem__(key, reaction))
                REACTIONS[key] = other

    def restore(self) -> None:
        """Restore all attributes, the newest first."""
        while self._undo:
            self._undo.pop()()


def send_before_disk(patcher: Patcher, kind: type) -> None:
    """Send messages of that kind before the data that they promise is synced."""
    original = Driver._carry_out

    def carry_out(driver, ready):
        early = [envelope for envelope in ready.messages_after_sync if isinstance(envelope.message, kind)]
        late = [envelope for envelope in ready.messages_after_sync if envelope not in early]
        driver._send(early)
        original(driver, replace(ready, messages_after_sync=late))

    patcher.set(Driver, "_carry_out", carry_out)


@frozen
class PlantedBug:
    """A bug to plant in production code."""

    name: str
    what: str
    """Describes the bug."""
    plant: Callable[[Patcher], None]
    needs_all_operations: bool = False
    """Whether the bug only shows with all operations."""
    needs_programs: bool = False
    """Whether it only shows with real clients and routes."""
    needs_lasting_fault: bool = False
    """Whether it only shows while a minority fails for long."""
    needs_bare_majority: bool = False
    """Whether it only shows if no more than a majority is healed."""
    needs_kind: str = ""
    """The kind of fault or program without which it does not show. A hunt skips all other seeds."""

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Plant the bug for the duration of the block."""
        patcher = Patcher()
        try:
            self.plant(patcher)
            yield
        finally:
            patcher.restore()


def bug(what: str, **needs: Any) -> Callable[[Callable[[Patcher], None]], PlantedBug]:
    """Return a decorator that turns a function into a bug of the same name. For ``needs``, see PlantedBug."""
    return lambda plant: PlantedBug(plant.__name__, what, plant, **needs)
