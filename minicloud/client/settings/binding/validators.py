"""Decides what a field's "before" validator in pydantic gets.

Such a validator is written for what the model's own loader reads: it may take ``30`` for minutes,
or ``644`` for an octal number. So it gets the value unconverted. But pydantic cannot read some of
our spellings, such as ``1m30s``, and some validators expect the declared type. Those fields are
converted in another attempt.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Any

from minicloud.client.settings.binding.model_types import Form
from minicloud.client.settings.binding.scalars import is_text_type, is_utf8, untyped
from minicloud.client.settings.binding.slots import Slot, SlotPath

# Makes one attempt to build the model. It takes the paths of the fields that must be converted.
Fill = Callable[[Set[SlotPath]], Slot]


def stays_unconverted(slot: Slot) -> bool:
    """Return whether the slot's value goes to a validator as it is."""
    if not slot.may_stay_unconverted or not slot.entries or slot.entries[-1].rest is not None:
        return False
    declared_type, entry = slot.declared_type, slot.entries[-1]
    if declared_type.is_tag or (declared_type.takes_any_text and declared_type.kind is not str):
        return False  # A tag chooses a model. In ``bool | str``, the text "false" would count as true.
    if entry.options is None and any(each.kind is bool for each in declared_type.alternatives):
        return False  # YAML's False and off are no text.
    if isinstance(entry.value, str) and not is_utf8(entry.value):
        return False
    # The items of a list or an object have slots of their own, for which this is decided.
    parsed = entry.parsed()
    if isinstance(parsed, list):
        return not any(each.form in (Form.LIST, Form.TUPLE) for each in declared_type.alternatives)
    return not (isinstance(parsed, dict) and declared_type.can_be_folder)


def unconverted_value(slot: Slot) -> Any:
    """Return what the model's own loader would have read: a variable's text, or a file's value."""
    entry = slot.entries[-1]
    parsed = entry.parsed()
    if slot.declared_type.form is not Form.SCALAR and isinstance(parsed, list | dict):
        return untyped(parsed)
    is_variable = entry.options is not None and not entry.is_in_json
    if isinstance(entry.value, str) and (is_variable or is_text_type(slot.declared_type.kind)):
        return str(entry.value)
    return untyped(parsed)


def fill_with_fewest_conversions(fill: Fill) -> Slot:
    """Build the model, and convert only the fields whose values it cannot read otherwise."""
    root = _convert_named_fields(fill, set())
    if not _unreadable_fields(root) or not root.attempt.unconverted:
        return root
    # A TypeError does not tell its field. So convert all fields, and then find by bisection which
    # of them did not need that. Otherwise, one validator would change the meaning of other fields.
    candidates = list(root.attempt.unconverted)
    root = _convert_named_fields(fill, {*root.attempt.converted, *candidates})
    groups = [] if _unreadable_fields(root) else _halves(candidates)
    while groups:
        group = groups.pop()
        tried = fill(root.attempt.converted - set(group))
        if _unreadable_fields(tried):
            groups += _halves(group)
        else:
            root = tried
    return root


def _convert_named_fields(fill: Fill, converted: Set[SlotPath]) -> Slot:
    """Try again for as long as pydantic's errors name fields that were not converted."""
    while True:
        root = fill(converted)
        named = _unreadable_fields(root) & root.attempt.unconverted.keys()
        if not named:
            return root
        converted = converted | named


def _unreadable_fields(root: Slot) -> set[SlotPath]:
    """Return the fields and models that have failed only because of the type of a value.

    Any other fault is final. If an octal validator refuses ``999``, it must not pass as a decimal.
    """
    faults = [(slot.field_path, fault) for slot in root.all_slots() for fault in slot.faults]
    refused = {path for path, fault in faults if not fault.is_type_error}
    return {path for path, _fault in faults} - refused


def _halves(paths: list[SlotPath]) -> list[list[SlotPath]]:
    middle = len(paths) // 2
    return [paths[:middle], paths[middle:]] if middle else []
