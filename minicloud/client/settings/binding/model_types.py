"""Describes a model's declared types, so that the conversion needs to know nothing of ``typing``.

A model is described once, when the program calls ``settings``. So a model that cannot work fails
then, and not at some later change of the keys.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, MutableSequence, Sequence, Set
from enum import Enum, Flag, auto
from functools import cached_property, partial
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    LiteralString,
    NewType,
    NotRequired,
    Required,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec
from attrs import evolve, field, frozen
from typing_extensions import ReadOnly

from minicloud.client.settings.binding.faults import list_choices
from minicloud.client.settings.binding.fields import (
    ModelField,
    SettingsOptions,
    fields_of,
    folded,
    has_own_check,
    is_built_by_pydantic,
    is_model,
    is_pydantic,
    model_validators_of,
    options_of,
)

_PARSING_VALIDATORS = {"BeforeValidator", "PlainValidator", "WrapValidator"}
_VALIDATORS = {"AfterValidator", *_PARSING_VALIDATORS}


class Form(Enum):
    ANY = auto()
    SCALAR = auto()
    LIST = auto()  # Any number of items of the one type in ``members``. This includes sets.
    TUPLE = auto()  # One item for each type in ``members``.
    DICT = auto()  # ``members`` has the type of the names, and the type of the values.
    MODEL = auto()
    UNION = auto()  # ``members`` has the alternatives other than None.


@frozen(eq=False, repr=False)
class DeclaredType:
    form: Form
    kind: Any  # The class, such as ``list``, or a whole ``Literal``.
    name: str  # The type as messages show it.
    members: Sequence[DeclaredType] = ()
    fields: Sequence[tuple[ModelField, DeclaredType]] = ()
    annotation: Any = None  # Set for a union, with the notes that may tell pydantic how to choose a member.
    allows_none: bool = False
    # Whether pydantic builds the final value, in a check of this type or of an enclosing one. It
    # gets plain dicts and lists, which its validators expect, and which BaseSettings can merge with
    # the environment.
    is_left_to_pydantic: bool = False
    parses_text: bool = False  # Whether a pydantic validator sees the value before its type is checked.
    # Whether this is a pydantic model with such a validator for all of its fields together.
    reads_its_input: bool = False
    has_own_check: bool = False  # Whether pydantic may show the value to the program's own code, such as any validator.
    options: SettingsOptions | None = None  # Set for a BaseSettings.
    # Each of these functions takes the value, and returns the final value or raises an error.
    checks: Sequence[Callable[[Any], Any]] = ()

    @property
    def choices(self) -> tuple[object, ...]:
        return get_args(self.kind)

    @property
    def description(self) -> str:
        """The type as a message asks for it: its name, or the choices of a Literal or an enum."""
        if self.form is Form.UNION:
            return " | ".join(member.description for member in self.members)
        if isinstance(self.kind, type) and issubclass(self.kind, Enum) and not issubclass(self.kind, Flag):
            return f"{self.name}, one of {list_choices(self.kind)}"
        return f"one of {list_choices(self.choices)}" if self.choices else self.name

    @property
    def alternatives(self) -> Sequence[DeclaredType]:
        return [each for member in self.members for each in member.alternatives] if self.form is Form.UNION else [self]

    @property
    def takes_any_text(self) -> bool:
        return any(each.form is Form.ANY or each.kind is str for each in self.alternatives)

    @property
    def as_dict(self) -> DeclaredType:
        return ANY_DICT if self.form is Form.ANY else self

    @property
    def is_tag(self) -> bool:
        """Whether a field of this type can tell the models of a union apart."""
        return len(self.choices) == 1

    @property
    def can_be_folder(self) -> bool:
        if self.form is Form.UNION:
            return any(member.can_be_folder for member in self.members)
        return self.form in (Form.ANY, Form.DICT, Form.MODEL)

    def fields_named(self, names: Iterable[str]) -> list[tuple[ModelField, DeclaredType]]:
        positions = {position for name in names for position in self._positions_by_name.get(folded(name), ())}
        return [self.fields[position] for position in sorted(positions)]

    @cached_property
    def _positions_by_name(self) -> Mapping[str, Sequence[int]]:
        positions = defaultdict(list)
        for position, (each, _declared_type) in enumerate(self.fields):
            for name in {*each.folded_names, *(folded(declared.name) for declared in each.declared_names)}:
                positions[name].append(position)
        return positions

    @cached_property
    def names_by_argument(self) -> Mapping[object, str]:
        return {each.argument[-1]: each.name for each, _declared_type in reversed(self.fields) if each.argument}


ANY = DeclaredType(Form.ANY, object, "Any", allows_none=True)
TEXT = DeclaredType(Form.SCALAR, str, "str")
ANY_DICT = DeclaredType(Form.DICT, dict, "dict", members=(TEXT, ANY))


def type_of_model(model: object) -> DeclaredType:
    """Describe a model, and all types in it. Raises TypeError."""
    if not is_model(get_origin(model) or model):
        given = model.__name__ if isinstance(model, type) else f"an instance of {type(model).__name__}"
        raise TypeError(
            f"the model must be a dataclass, an attrs class, a msgspec Struct or a model of pydantic 2, not {given}"
        )
    return _Scope().describe(model)


def narrowed_to_default(declared_type: DeclaredType, default: object) -> DeclaredType:
    """For ``db: Db = Replica()``, return ``Replica``, so that a key does not change the class."""
    if declared_type.form is not Form.MODEL or declared_type.kind not in type(default).__mro__[1:]:
        return declared_type
    try:
        own = type_of_model(type(default))
    except TypeError:
        return declared_type
    return evolve(own, allows_none=declared_type.allows_none, checks=(*own.checks, *declared_type.checks))


@frozen
class _Scope:
    is_in_pydantic: bool = False
    type_arguments: Mapping[object, DeclaredType] = field(factory=dict)
    # The ``type`` statements that are being described. Inside itself, such a type counts as Any.
    open_aliases: tuple[object, ...] = ()
    # The fields of the models so far. All scopes share this, because a model may contain itself.
    known_fields: dict[object, list[tuple[ModelField, DeclaredType]]] = field(factory=dict)

    def describe(self, annotation: Any) -> DeclaredType:
        if not self.is_in_pydantic and _needs_pydantic(annotation):
            declared_type = evolve(self, is_in_pydantic=True).describe(annotation)
            check = partial(sys.modules["pydantic"].TypeAdapter(annotation).validate_python, strict=False)
            if declared_type.options is not None and annotation is declared_type.kind:
                check = partial(_call_base_settings, annotation, check)
            return evolve(declared_type, checks=(*declared_type.checks, check))
        origin = get_origin(annotation) or annotation
        arguments = get_args(annotation)
        if origin is Annotated:
            return self._annotated(arguments[0], arguments[1:])
        if origin in (Final, NotRequired, ReadOnly, Required) and arguments:
            return self.describe(arguments[0])
        if origin in (Union, UnionType):
            return self._union(annotation)
        if origin is Literal:
            return DeclaredType(Form.SCALAR, annotation, "Literal", allows_none=None in arguments)
        return self._named(origin, arguments)

    def _named(self, origin: Any, arguments: Sequence[Any]) -> DeclaredType:
        """Describe a class, or another name for a type."""
        if origin is LiteralString:
            return TEXT
        if origin is getattr(sys.modules.get("pydantic"), "JsonValue", Any):
            return ANY
        if isinstance(origin, NewType):
            return self.describe(origin.__supertype__)
        if isinstance(origin, TypeVar):
            return self.type_arguments.get(origin, ANY)
        if type(origin).__name__ == "TypeAliasType" and origin not in self.open_aliases:
            inside = evolve(self.inside(origin, arguments), open_aliases=(*self.open_aliases, origin))
            return inside.describe(origin.__value__)
        if origin in (Any, object) or not isinstance(origin, type):
            return ANY
        if is_model(origin):
            return self._model(origin, arguments)
        return evolve(self._other_class(origin, arguments), is_left_to_pydantic=self.is_in_pydantic)

    def inside(self, generic: Any, arguments: Sequence[Any]) -> _Scope:
        """Return the scope for the body of a generic type, such as ``Range[int]``."""
        parameters = getattr(generic, "__parameters__", ())
        bound = dict(zip(parameters, map(self.describe, arguments), strict=False))
        scope = evolve(self, type_arguments=bound)
        for base in getattr(generic, "__orig_bases__", ()):
            if is_model(get_origin(base)):
                bound = {**scope.inside(get_origin(base), get_args(base)).type_arguments, **bound}
        return evolve(self, type_arguments=bound)

    def _annotated(self, annotation: Any, notes: Sequence[object]) -> DeclaredType:
        note_names = {type(note).__name__ for note in notes} if self.is_in_pydantic else set()
        if "Json" in note_names:  # pydantic wants to parse the text itself.
            return evolve(TEXT, name="Json")
        declared_type = self.describe(annotation)
        options = [note for note in notes if type(note).__name__ not in _VALIDATORS]
        if declared_type.form is Form.UNION and options:
            declared_type = evolve(declared_type, annotation=Annotated[declared_type.annotation, *options])
        constraints = [partial(_check_constraint, note) for note in notes if isinstance(note, msgspec.Meta)]
        parses_text = declared_type.parses_text or bool(note_names & _PARSING_VALIDATORS)
        return evolve(
            declared_type,
            checks=(*declared_type.checks, *constraints),
            parses_text=parses_text,
            has_own_check=declared_type.has_own_check or bool(note_names & _VALIDATORS),
        )

    def _union(self, annotation: Any) -> DeclaredType:
        alternatives = get_args(annotation)
        members = [self.describe(each) for each in alternatives if each not in (NoneType, msgspec.UnsetType)]
        allows_none = NoneType in alternatives or any(member.allows_none for member in members)
        if len(members) == 1:
            return evolve(members[0], allows_none=allows_none)
        name = " | ".join(member.name for member in members)
        union = DeclaredType(Form.UNION, object, name, members=members, annotation=annotation, allows_none=allows_none)
        has_validator = any(member.parses_text and not member.can_be_folder for member in members)
        return evolve(union, parses_text=has_validator and self.is_in_pydantic and not union.takes_any_text)

    def _model(self, model: type, arguments: Sequence[Any]) -> DeclaredType:
        is_left_to_pydantic = is_pydantic(model) or (self.is_in_pydantic and is_built_by_pydantic(model))
        inside = evolve(self, is_in_pydantic=is_left_to_pydantic, open_aliases=()).inside(model, arguments)
        identity = (
            model,
            repr(arguments),
            *(each.name for each in inside.type_arguments.values()),
            is_left_to_pydantic,
        )
        fields = self.known_fields.get(identity)
        if fields is None:
            fields = self.known_fields[identity] = []
            for each in fields_of(model):
                declared_type = inside.describe(each.annotation)
                parses_text = declared_type.parses_text or each.parses_text
                is_checked = declared_type.has_own_check or each.is_checked
                fields.append((each, evolve(declared_type, parses_text=parses_text, has_own_check=is_checked)))
        if getattr(model, "__pydantic_root_model__", False):  # It is written like its only field.
            root = next((declared_type for _root, declared_type in fields), ANY)
            return evolve(root, has_own_check=True) if has_own_check(model) else root
        return DeclaredType(
            Form.MODEL,
            model,
            model.__name__,
            fields=fields,
            is_left_to_pydantic=is_left_to_pydantic,
            reads_its_input=any(mode in ("before", "wrap") for mode in model_validators_of(model).values()),
            has_own_check=has_own_check(model),
            options=options_of(model),
        )

    def _other_class(self, kind: type, arguments: Sequence[Any]) -> DeclaredType:
        is_collection = issubclass(kind, Mapping | MutableSequence | Set | tuple) and kind is not bytearray
        if not (is_collection or kind in (Collection, Iterable, Sequence)):
            return DeclaredType(Form.SCALAR, kind, kind.__name__, allows_none=kind is NoneType)
        if issubclass(kind, tuple) and not arguments:  # A NamedTuple declares its items as fields.
            arguments = list(get_type_hints(kind, include_extras=True).values())
        members = [self.describe(each) for each in arguments if each is not ...]
        name = f"{kind.__name__}[{', '.join(member.name for member in members)}]" if members else kind.__name__
        if issubclass(kind, Mapping):
            return DeclaredType(Form.DICT, kind, name, members=members if len(members) == 2 else ANY_DICT.members)
        if issubclass(kind, tuple) and members and ... not in arguments:
            return DeclaredType(Form.TUPLE, kind, name, members=members)
        return DeclaredType(Form.LIST, kind, name, members=members or [ANY])


def _needs_pydantic(annotation: Any) -> bool:
    """Return whether this is one of pydantic's types. A dataclass may use them, too."""
    if "pydantic" not in sys.modules:
        return False
    if get_origin(annotation) is Annotated:
        notes = get_args(annotation)[1:]
        return any(type(note).__module__.startswith(("pydantic", "annotated_types")) for note in notes)
    kind = get_origin(annotation) or annotation
    return is_pydantic(kind) or hasattr(kind, "__get_pydantic_core_schema__")


def _call_base_settings(model: type, validate: Callable[[Any], Any], value: Any) -> Any:
    """Call a BaseSettings, because ``validate`` would run its "after" validators twice."""
    return model(**value) if isinstance(value, dict) else validate(value)


def _check_constraint(constraint: msgspec.Meta, value: Any) -> Any:
    """Enforce a constraint such as ``Meta(ge=1)``, which the constructor of a Struct ignores."""
    msgspec.convert(value, Annotated[type(value), constraint])
    return value
