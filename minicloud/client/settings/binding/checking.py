"""Runs a check, such as pydantic's validation of a model, without traces of our own arguments.

We pass two things that the model's own loader would not: kept random defaults, which must not count
as given, and finished ``instances``, which must not be changed by a second validation.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from datetime import UTC, datetime, time, timedelta
from typing import Any

from minicloud.client.settings.binding.causes import build
from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.fields import set_argument
from minicloud.client.settings.binding.instances import ABSENT, detached, parts_of, predict_damage
from minicloud.client.settings.binding.slots import Slot

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

# ``fromisoformat`` alone is too lenient: it also reads some timestamps in milliseconds.
_DATE = re.compile(r"[0-9]{8}")
_TIME = re.compile(r"([0-9]{2}){1,3}")


def run_check(slot: Slot, check: Callable[[Any], Any]) -> None:
    """Replace a slot's value by the result of a check, unless there is a fault already."""
    if slot.all_faults():
        return
    arguments = slot.value
    slots = [each for each, _result in _with_results(slot, ABSENT)]
    damages = {each: [*each.damages, *predict_damage(each.value)] for each in slots if not _has_arguments(each)}

    # The program's code may demand a given key, so it must also accept the keys without the kept
    # defaults. That comes first: the code may hand the key to a library, which keeps the last one.
    watched = {each for each in _seen_by_own_code(slot) if each.kept_defaults and _knows_given_fields(each)}
    _add_kept_defaults(each for each in slots if each not in watched)
    plain_result = _result_of(slot, check, detached(arguments)) if watched else ABSENT
    _add_kept_defaults(watched)
    if slot.all_faults():
        with suppress(*REFUSALS):  # The program goes on with the kept key, and so must that library.
            check(arguments)
        return
    result = _result_of(slot, check, arguments)
    if slot.all_faults():
        return

    given_names = {each: _given_names(part) for each, part in _with_results(slot, plain_result) if each in watched}
    for each, part in _with_results(slot, result):
        _refuse_if_read_as_seconds(each, part)
        for damage in damages.get(each, ()):
            damage.undo(part)
        _mark_as_defaults(each, part, given_names.get(each, set()))
    slot.value = result


def _result_of(slot: Slot, check: Callable[[Any], Any], arguments: Any) -> Any:
    """Return the result of a check, or record its faults. The slot keeps its value."""
    value = slot.value
    build(slot, check, arguments)
    result, slot.value = slot.value, value
    return result


def _seen_by_own_code(slot: Slot) -> Iterator[Slot]:
    """Yield the slots whose values pydantic may show to the program's own code."""
    if slot.has_own_check:
        yield from slot.all_slots()
    else:
        for inner in slot.inner.values():
            yield from _seen_by_own_code(inner)


def _knows_given_fields(slot: Slot) -> bool:
    """Return whether a model can tell an argument from a default. A dataclass usually cannot."""
    return hasattr(slot.declared_type.kind, "model_fields_set") or slot.declared_type.reads_its_input


def _add_kept_defaults(slots: Iterable[Slot]) -> None:
    for slot in slots:
        for each, default in slot.kept_defaults:
            set_argument(slot.value, each.argument, default)


def _mark_as_defaults(slot: Slot, instance: Any, given_names: set[str]) -> None:
    """Take the kept defaults out of ``model_fields_set``, unless the model has set them."""
    for each, _default in slot.kept_defaults:
        if each.name not in given_names and not slot.of_field(each).environment:
            _given_names(instance).discard(each.name)
    slot.kept_defaults = []


def _given_names(instance: Any) -> set[str]:
    return getattr(instance, "model_fields_set", set())


def _has_arguments(slot: Slot) -> bool:
    return bool(slot.inner) and isinstance(slot.value, dict | list | tuple)


def _with_results(slot: Slot, result: Any) -> Iterator[tuple[Slot, Any]]:
    """Yield the slots whose values go into a check, each with its part of the check's result."""
    while getattr(result, "__pydantic_root_model__", False) and _has_arguments(slot):
        result = result.root
    yield slot, result
    if _has_arguments(slot):
        parts = result if isinstance(result, Mapping) else parts_of(result)
        for name, inner in slot.inner.items():
            yield from _with_results(inner, parts.get(name, ABSENT))


def _refuse_if_read_as_seconds(slot: Slot, result: Any) -> None:
    """A "before" validator gets ``20270104`` unconverted.

    If it passes that on, pydantic reads a day in 1970, whereas the same field without the validator
    is the 4th of January 2027. ``result`` is the slot's final value.
    """
    if isinstance(result, Set):  # The items have lost their positions.
        for inner in slot.inner.values():
            digits = _unconverted_text(inner)
            if _DATE.fullmatch(digits) or _TIME.fullmatch(digits):
                for item in result:
                    _refuse_if_read_as_seconds(inner, item)
    elif isinstance(result, datetime | time) and _is_misread(_unconverted_text(slot), result):
        example = "10:30" if isinstance(result, time) else "2027-01-04"
        slot.refuse(f"pydantic takes digits alone for seconds, so use separators, as in {example}", "ambiguous")


def _unconverted_text(slot: Slot) -> str:
    return str(slot.value).strip() if slot.may_stay_unconverted and isinstance(slot.value, str | int) else ""


def _is_misread(digits: str, result: datetime | time) -> bool:
    if not (_TIME if isinstance(result, time) else _DATE).fullmatch(digits):
        return False
    as_seconds = _EPOCH + timedelta(seconds=int(digits))
    with suppress(ValueError):  # It is not ISO 8601.
        # An "after" validator may have dropped or changed the time zone.
        if isinstance(result, time):
            return result.replace(tzinfo=None) == as_seconds.time() != time.fromisoformat(digits)
        return as_seconds in (result, result.replace(tzinfo=UTC)) and as_seconds != datetime.fromisoformat(digits)
    return False
