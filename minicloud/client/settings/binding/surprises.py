"""Warns of keys whose effect in a BaseSettings may surprise. No warning contains a value."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from minicloud.client.settings.binding import defaults
from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.instances import ABSENT, is_equal
from minicloud.client.settings.binding.model_types import Form
from minicloud.client.settings.binding.scalars import parse_json, read_scalar, untyped
from minicloud.client.settings.binding.slots import Slot


def surprises_in(root: Slot) -> Iterator[str]:
    """Name the keys that set a field in spite of its alias, and those that a source overrides."""
    for slot in root.all_slots():
        if not slot.inner:
            yield from (entry.bypassed_alias for entry in slot.entries if entry.bypassed_alias)
        elif slot.declared_type.options is not None and slot.entries:
            model = slot.declared_type
            for key in _overridden_in_parts(slot, defaults.sources_before_arguments(model)):
                yield f"{key!r} is overridden by a source that {model.name} reads before init_settings"


def _overridden_in_parts(slot: Slot, others: Sequence[Any]) -> Iterator[str]:
    """Yield the overridden keys of a model or a dict, which merges with the sources' dicts."""
    for inner, path in _paths_in(slot):
        yield from _overridden(inner, [part for other in others if (part := _part_at(other, path)) is not ABSENT])


def _overridden(slot: Slot, others: Sequence[Any]) -> Iterator[str]:
    """Yield the keys of a slot that the sources' values replace. The first of these values wins."""
    if not others or not slot.entries:
        return
    if isinstance(others[0], dict) and isinstance(slot.value, dict) and slot.inner:
        yield from _overridden_in_parts(slot, others)
    else:
        yield from _differing_keys(slot, others[0])


def _differing_keys(slot: Slot, other: Any) -> Iterator[str]:
    """Yield the keys of a slot that do not agree with a value that replaces the whole slot."""
    if not slot.entries or is_equal(slot.value, other):
        return
    if not slot.inner:
        if not _agrees(slot, other):
            yield slot.entries[-1].key
        return
    parts = untyped(parse_json(other)) if isinstance(other, str) else other  # ``NoDecode`` leaves text.
    if isinstance(parts, list) and len(parts) != len(slot.inner):
        yield slot.entries[-1].key
        return
    for inner, path in _paths_in(slot):
        yield from _differing_keys(inner, _part_at(parts, path))


def _agrees(slot: Slot, other: Any) -> bool:
    """Return whether a source's value means the same as the key, as ``True`` and ``on`` do."""
    entry = slot.entries[-1]
    if other is ABSENT or not isinstance(other, str | int | float | list | dict):
        return False
    if other in (entry.value, untyped(entry.parsed())):
        return True
    if slot.declared_type.form is not Form.SCALAR:
        return isinstance(other, str) and is_equal(untyped(parse_json(other)), slot.value)
    try:
        return is_equal(read_scalar(slot.declared_type, str(other)), slot.value)
    except REFUSALS:
        return False


def _paths_in(slot: Slot) -> list[tuple[Slot, Sequence[object]]]:
    """Return the inner slots, each with the path under which a source has its value."""
    if slot.declared_type.form is Form.MODEL:
        return [(slot.of_field(each), each.argument or (each.name,)) for each, _type in slot.declared_type.fields]
    return [(inner, (name,)) for name, inner in slot.inner.items()]


def _part_at(value: Any, path: Sequence[Any]) -> Any:
    for step in path:
        if isinstance(value, dict):
            value = value.get(step, value.get(str(step), ABSENT))  # The names in a variable are text.
        elif isinstance(value, list) and isinstance(step, int) and 0 <= step < len(value):
            value = value[step]
        else:
            return ABSENT
    return value
