"""The place of one value in the settings. It remembers its keys, so that a fault can name them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Set
from typing import Any

from attrs import define, evolve, field

from minicloud.client.settings.binding.faults import Fault
from minicloud.client.settings.binding.fields import ModelField
from minicloud.client.settings.binding.generated import Generated
from minicloud.client.settings.binding.instances import Damage
from minicloud.client.settings.binding.matching import Entry
from minicloud.client.settings.binding.model_types import DeclaredType, Form

SlotPath = tuple[object, ...]  # Tells a slot from all others, in every conversion for the same model.


@define(kw_only=True, eq=False)
class Attempt:
    # The fields whose validators could not use an unconverted value in an earlier attempt.
    converted: Set[SlotPath] = frozenset()
    # The fields whose validators have got an unconverted value in this attempt, in their order.
    unconverted: dict[SlotPath, None] = field(factory=dict, init=False)
    # Whether to keep a random default even if that subjects it to checks that it usually skips.
    keeps_checked_defaults: bool = True
    has_kept_checked_default: bool = field(default=False, init=False)


@define(eq=False, repr=False)
class Slot:
    """A model, one of its fields, or an item of a list or a dict."""

    declared_type: DeclaredType
    entries: list[Entry]  # The entries that set the value or its parts, in the order of their layers.
    usual_key: str  # The key that a message names if there is no entry.
    attempt: Attempt
    generated: Generated | None = None  # None inside a list, whose items have no identity.
    path: SlotPath = ()
    # The path of the innermost field. The items of a field are converted all together, or not.
    field_path: SlotPath = ()
    is_for_validator: bool = False  # Whether a field's "before" validator will see the value.
    must_convert: bool = False
    has_own_check: bool = False  # That of the declared type, or of the union whose member this slot tries.
    is_in_base_settings: bool = False  # Whether any model around this slot is a BaseSettings.
    default: Any = None  # The default value. If it is a model, it provides the fields that no entry sets.
    # What the sources of an enclosing BaseSettings have for this value. They override ``default``.
    environment: Sequence[Any] = ()
    label: str = ""  # The field, such as ``Db.port``.
    value: Any = field(default=None, init=False)
    source: object = field(default=None, init=False)  # What ``value`` was made from, apart from the inner slots.
    # The slots of the fields or items, under their names or positions.
    inner: dict[object, Slot] = field(factory=dict, init=False)
    faults: list[Fault] = field(factory=list, init=False)
    # Why we cannot read the value. This counts only if no validator can read it, either.
    suspended_fault: Fault | None = field(default=None, init=False)
    left_over: list[Entry] = field(factory=list, init=False)  # The entries that have turned out to set nothing.
    # The random defaults that ``run_check`` has yet to add to the arguments for pydantic.
    kept_defaults: list[tuple[ModelField, Any]] = field(factory=list, init=False)
    # What ``run_check`` must undo, because pydantic gets a dict in place of a kept model.
    damages: list[Damage] = field(factory=list, init=False)

    @property
    def may_stay_unconverted(self) -> bool:
        return self.is_for_validator and not self.must_convert

    @property
    def is_read_from_variables(self) -> bool:
        return self.is_in_base_settings or self.declared_type.options is not None

    def for_field(self, each: ModelField, declared_type: DeclaredType, entries: list[Entry]) -> Slot:
        path = (*self.path, self.declared_type.kind, each.name)
        is_checked_later = self.declared_type.is_left_to_pydantic  # Any other constructor takes values on trust.
        return Slot(
            declared_type,
            entries,
            self.key_of(each.name),
            self.attempt,
            generated=self.generated,
            path=path,
            field_path=path,
            is_for_validator=is_checked_later and self.is_for_validator,
            must_convert=path in self.attempt.converted,
            is_in_base_settings=self.is_read_from_variables,
            label=f"{self.declared_type.name}.{each.name}",
        )

    def for_item(self, name: object, declared_type: DeclaredType, entries: list[Entry], usual_key: str) -> Slot:
        path = (*self.path, name)
        return evolve(
            self,
            declared_type=declared_type,
            entries=entries,
            usual_key=usual_key,
            path=path,
            default=None,
            environment=(),
            label="",
        )

    def for_member(self, member: DeclaredType) -> Slot:
        """Return a new slot that tries a member of this union. It converts, to see if that fits."""
        return evolve(self, declared_type=member, is_for_validator=False, must_convert=True)

    def of_field(self, each: ModelField) -> Slot:
        return self.inner[each.name]

    def at(self, step: object) -> Slot | None:
        return self.inner.get(self.declared_type.names_by_argument.get(step, step))

    def key_of(self, name: str) -> str:
        """Return the usual key of a field or an item. Inside JSON, that is the key of the JSON."""
        if self.entries and self.entries[-1].rest is None:
            return self.entries[-1].key
        if self.entries and self.entries[-1].is_in_json:
            return self.usual_key
        return f"{self.usual_key.removesuffix('/')}/{name}" if self.usual_key else name

    def all_slots(self) -> Iterator[Slot]:
        yield self
        for slot in self.inner.values():
            yield from slot.all_slots()

    def paths_of_keys(self, names: tuple[object, ...] = ()) -> Iterator[tuple[str, tuple[object, ...]]]:
        """Yield each key with the names that lead to a value which it sets, such as db and port."""
        filled = {name: slot for name, slot in self.inner.items() if slot.entries}
        if not filled or self.declared_type.form in (Form.LIST, Form.TUPLE):
            yield from ((entry.key, names) for entry in self.entries)
            return
        for name, slot in filled.items():
            yield from slot.paths_of_keys((*names, name))

    def all_faults(self) -> list[Fault]:
        return [fault for slot in self.all_slots() for fault in slot.faults]

    def all_left_over(self) -> list[Entry]:
        return [entry for slot in self.all_slots() for entry in slot.left_over]

    def fingerprint(self) -> object:
        return self.source, [(name, slot.fingerprint()) for name, slot in self.inner.items()]

    def refuse(self, text: str, code: str, culprits: Iterable[Entry] = (), *, is_type_error: bool = False) -> None:
        """Record a fault. Without ``culprits``, any of the slot's entries may be the cause."""
        keys = tuple(dict.fromkeys(entry.key for entry in culprits or self.entries)) or (self.usual_key,)
        self.faults.append(Fault(keys, text, code, is_ambiguous=not culprits, is_type_error=is_type_error))

    def refuse_as_missing(self) -> None:
        self.refuse(f"expected {self.declared_type.description} for {self.label}, which has no default", "missing")
