"""Makes a random BaseSettings, and two ``.env`` files that the reference calls equivalent for it.

One file becomes the keys, and pydantic-settings reads the other. They differ only where the
reference states a difference. Each such place names its rule, as a member of ``Rule``.
"""

from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from random import Random
from secrets import token_hex
from typing import Annotated, Any, Literal

import pydantic
from pydantic import AliasChoices, AliasPath, BaseModel, Field, SecretStr
from pydantic_settings import BaseSettings, NoDecode


class Rule(Enum):
    """The differences from pydantic-settings. Each value is a quote from the reference."""

    SLASH = "`/` and `__` nest"
    CASE = "even with `case_sensitive`"
    DELIMITER_IN_NAME = "A field's name may contain the delimiter"
    OPTIONAL_PREFIX = "`env_prefix` is optional"
    DICT_CASE = "The names in a dict keep their case"
    DEFAULT_MODEL = "the rest of a default model stays"
    SPELLING = "there are more spellings"
    EMPTY = "an empty value is `None` if the field allows that"
    UNION = "`Any` and unions get JSON"
    GIVEN_MODEL = "An inner model counts as given if a key sets any of its fields"


class Mode(Enum):
    FAST = "fast"
    SAFE = "safe"


@dataclass(frozen=True)
class Kind:
    """A type, and texts for it."""

    annotation: Any
    default: Any
    texts: tuple[str, ...]
    reader: Any = None
    """A "before" validator that gives the texts another meaning."""
    spellings: dict[str, str] = field(default_factory=dict)
    """Texts that only we read, each with the library's spelling."""
    needs_reader: bool = False


def _of_text(function):
    return lambda raw: function(raw) if isinstance(raw, str) else raw


def _minutes(text):
    return timedelta(minutes=int(text)) if text.isdigit() else text


def _items_in_octal(items):
    return [int(item, 8) if isinstance(item, str) else item for item in items]


_strip = _of_text(str.strip)

NUMBER_OR_WORD = Kind(int | str, "none", ("all", "12"))
RATES = Kind(dict[str, int], {}, ('{"a": 1, "B": 2}', "{}"))
KINDS = (
    Kind(str, "unset", ("word", "007", "2.50", "false", "[3]", "two words"), _of_text(str.title)),
    Kind(int, 1, ("755", "10", "0"), _of_text(lambda text: int(text, 8)), {"2e2": "200", "0x1f": "31"}),
    Kind(float, 0.25, ("75", "2.5", "1e-2"), _of_text(lambda text: float(text) / 100)),
    Kind(bool, True, ("true", "FALSE", "on", "no", "1", "0"), _of_text(lambda text: text == "on")),
    Kind(timedelta, timedelta(hours=1), ("PT5M", "00:00:20"), _of_text(_minutes), {"2m5s": "PT125S", "45": "PT45S"}),
    Kind(bytes, b"unset", ("beef", "2020"), _of_text(bytes.fromhex)),
    Kind(Path, Path("unset"), ("logs/app", "42"), _of_text(lambda text: "var/" + text)),
    Kind(SecretStr, SecretStr("unset"), ("hunter2", "1000")),
    Kind(Decimal, Decimal(0), ("0.10", "7")),
    Kind(date, date(2000, 1, 1), ("2026-02-28",)),
    Kind(Mode, Mode.SAFE, ("fast", "safe")),
    Kind(Literal["low", "high"], "low", ("low", "high"), _of_text({"low": "high", "high": "low"}.get)),
    Kind(list[int], [], ("[1, 2]", '["17"]'), _items_in_octal),
    Kind(set[str], set(), ('["a"]', "[]")),
    Kind(Annotated[list[str], NoDecode], [], ("a,b", "5"), _of_text(lambda text: text.split(",")), needs_reader=True),
    NUMBER_OR_WORD,
    RATES,
)
FIELD_NAMES = ("zone", "quota", "beta", "grace", "pool_size", "log_dir", "token", "plan")
INNER_NAMES = ("mail", "queue")

GENERATED = "generated-"
"""The start of each random default."""

UNRELATED_FIELD = "unrelated"
"""Each outer class has this field, which the files leave unset."""


def _new_key():
    return GENERATED + token_hex()


def _extend_trail(self):
    self.trail += "+"
    return self


def _demand_key(self):
    if "signing_key" not in self.model_fields_set:
        raise ValueError("give a signing key")
    return self


class Session(BaseModel):
    """A default model with a random key. Its validator changes it in place."""

    key: str
    trail: str = ""
    extend_trail = pydantic.model_validator(mode="after")(_extend_trail)


class Unused(BaseModel):
    """The other member of a union. No file has its field."""

    never_set: int


@dataclass
class Leaf:
    """A field that holds no model."""

    name: str
    kind: Kind
    is_required: bool
    allows_none: bool
    aliases: tuple[str, ...] = ()
    json_name: str = ""
    """Set if the alias is an ``AliasPath`` into an object in JSON."""
    has_reader: bool = False


@dataclass
class Group:
    """The leaves of one class, and how their variables are named."""

    path: tuple[str, ...]
    leaves: list[Leaf]
    options: dict[str, Any]
    """Those of the BaseSettings that reads these variables."""
    is_nested: bool = False
    """Whether the outer class reads them, with its delimiter."""
    has_default_instance: bool = False


class Case:
    """A class and its files. ``corrections`` has the values that no file can give the library.

    ``also_given`` has the fields that the library leaves out of ``model_fields_set``, unlike us.
    """

    def __init__(self, seed: int, env_file: Path) -> None:
        self.keys: dict[str, str] = {}
        self.variables: dict[str, str] = {}
        self.corrections: dict[tuple[str, ...], Any] = {}
        self.also_given: set[str] = set()
        self.rules: set[Rule] = set()
        self._random = Random(seed)
        self._env_file = env_file
        self._groups: list[Group] = []
        self._omits_prefix = self._chance(0.1)
        self._options = self._outer_options()
        inner_fields = {name: self._inner_field(name) for name in INNER_NAMES if self._chance(0.5)}
        inner_fields[UNRELATED_FIELD] = (int, 0)
        self.model, leaves = self._class("App", BaseSettings, self._options, inner_fields)
        self._groups.append(Group((), leaves, self._options))
        for group in self._groups:
            self._write(group)
        if not self._omits_prefix:
            self._write_foreign_names()

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    # The class

    def _common_options(self) -> dict[str, Any]:
        return {
            "env_file": self._env_file,
            "extra": "ignore",
            "env_ignore_empty": self._chance(0.3),
            "env_parse_none_str": self._random.choice([None, None, "nil"]),
            "env_parse_enums": self._chance(0.2),
            "populate_by_name": self._chance(0.2),
        }

    def _outer_options(self) -> dict[str, Any]:
        return self._common_options() | {
            "env_prefix": self._random.choice(["", "APP_", "app_"]),
            "env_prefix_target": self._random.choice(["variable", "variable", "all"]),
            "env_nested_delimiter": self._random.choice(["__", "__", "_", ".", "___"]),
            "env_nested_max_split": self._random.choice([None, 1]),
            "case_sensitive": self._chance(0.1),
        }

    def _inner_field(self, name: str) -> tuple[Any, Any]:
        if self._chance(0.35):
            options = self._common_options() | {"env_prefix": f"MY{name.upper()}_"}
            model, leaves = self._class(name.title(), BaseSettings, options, {})
            self._groups.append(Group((name,), leaves, options))
            return model, Field(default_factory=model)
        model, leaves = self._class(name.title(), BaseModel, {}, {})
        group = Group((name,), leaves, self._options, is_nested=True)
        self._groups.append(group)
        style = self._random.choice(["required", "optional", "factory", "instance", "union"])
        # In a union, the library does not find an alias in capitals.
        if style == "union" and not any(leaf.aliases for leaf in leaves):
            return Unused | model | None, None
        if style == "instance" and not _has_extras(model) and all(_can_have_plain_default(leaf) for leaf in leaves):
            group.has_default_instance = True
            return model, model(**{leaf.name: leaf.kind.texts[0] for leaf in leaves})
        if style == "optional":
            return model | None, None
        return model, Field(default_factory=model) if style == "factory" else Field()

    def _class(self, name: str, base: type, options: dict, inner_fields: dict) -> tuple[type, list[Leaf]]:
        """Return a class that inherits its options and validators, and its leaves."""
        fields, validators, leaves = dict(inner_fields), {}, []
        for field_name in self._random.sample(FIELD_NAMES, self._random.randint(1, 4)):
            kind = self._random.choice(KINDS)
            leaf = Leaf(field_name, kind, self._chance(0.08), not kind.needs_reader and self._chance(0.25))
            annotation = self._with_validator(leaf, validators)
            alias = self._alias(leaf, name, base)
            fields[field_name] = annotation, Field(... if leaf.is_required else kind.default, validation_alias=alias)
            leaves.append(leaf)
        self._add_extras(fields, validators, leaves)
        configured = type(base)("Configured", (base,), {"model_config": options, "__module__": __name__})
        parent = pydantic.create_model(name, __base__=configured, __validators__=validators, **fields)
        return pydantic.create_model(name, __base__=parent), leaves

    def _add_extras(self, fields: dict, validators: dict, leaves: list[Leaf]) -> None:
        """Add random defaults, and validators that change or check the finished model."""
        if self._chance(0.4):
            fields["trail"] = str, ""
            validators["extend_trail"] = pydantic.model_validator(mode="after")(_extend_trail)
        if self._chance(0.3):
            fields["session"] = Session, Field(default_factory=lambda: Session(key=_new_key()))
        if self._chance(0.4):
            fields["signing_key"] = str, Field(default_factory=_new_key)
            if self._chance(0.4):
                leaves.append(Leaf("signing_key", KINDS[0], is_required=False, allows_none=False))
            if self._chance(0.2):
                validators["demand_key"] = pydantic.model_validator(mode="after")(_demand_key)

    def _alias(self, leaf: Leaf, class_name: str, base: type) -> Any:
        # With this target, the library does not parse the JSON for an alias in an inner model.
        if not self._chance(0.25) or (base is BaseModel and self._options["env_prefix_target"] == "all"):
            return None
        alias = f"{class_name}{leaf.name}".replace("_", "").upper()
        leaf.aliases = (alias,)
        if self._chance(0.4):
            leaf.aliases = (alias, "OLD" + alias)
            return AliasChoices(*leaf.aliases)
        if base is BaseSettings and not self._omits_prefix and leaf.kind.annotation in (str, int):
            leaf.json_name = "inside"
            return AliasPath(alias, leaf.json_name)
        return alias

    def _with_validator(self, leaf: Leaf, validators: dict) -> Any:
        """Return the leaf's annotation. A validator goes either there, or into ``validators``."""
        kind = leaf.kind
        annotation = kind.annotation | None if leaf.allows_none else kind.annotation
        leaf.has_reader = kind.needs_reader or (kind.reader is not None and self._chance(0.35))
        if not leaf.has_reader and not self._chance(0.15):
            return annotation
        reader = kind.reader if leaf.has_reader else _strip

        def read(raw):
            return None if raw is None else reader(raw)

        style = self._random.choice(["before", "wrap", "decorator", "pre"])
        if style == "before":
            return Annotated[annotation, pydantic.BeforeValidator(read)]
        if style == "wrap":
            return Annotated[annotation, pydantic.WrapValidator(lambda raw, handler: handler(read(raw)))]
        older, newer = pydantic.validator(leaf.name, pre=True), pydantic.field_validator(leaf.name, mode="before")
        decorate = older if style == "pre" else newer
        validators["read_" + leaf.name] = decorate(lambda cls, raw: read(raw))
        return annotation

    # The files

    def _write(self, group: Group) -> None:
        unset = [leaf for leaf in group.leaves if not self._write_leaf(group, leaf)]
        if group.path and not group.is_nested and len(unset) < len(group.leaves):
            self.rules.add(Rule.GIVEN_MODEL)
            self.also_given.add(group.path[0])
        if group.has_default_instance and len(unset) < len(group.leaves):
            for leaf in unset:
                self.rules.add(Rule.DEFAULT_MODEL)
                self.variables[self._names(group, leaf)[1]] = leaf.kind.texts[0]

    def _write_leaf(self, group: Group, leaf: Leaf) -> bool:
        """Give a leaf a line in each file, or none. Return whether that sets the field."""
        if self._chance(0.03 if leaf.is_required else 0.25):
            return False
        key, variable = self._names(group, leaf)
        if leaf.json_name:
            self.keys[key] = self.variables[variable] = f'{{"{leaf.json_name}": "{leaf.kind.texts[0]}"}}'
        elif leaf.kind is RATES and not group.path and not self._omits_prefix and self._chance(0.5):
            item = self._options["env_nested_delimiter"] + "Gold"
            self.keys[key + item] = self.variables[variable + item] = "9"
            self._correct(Rule.DICT_CASE, group, leaf, {"Gold": 9})
        elif self._chance(0.12) and leaf.kind.reader is not _items_in_octal:  # That one would take "" for a list.
            return self._write_empty(group, leaf, key, variable)
        else:
            self.keys[key], self.variables[variable] = self._texts(group, leaf)
        return True

    def _write_empty(self, group: Group, leaf: Leaf, key: str, variable: str) -> bool:
        is_ignored = group.options["env_ignore_empty"]
        if is_ignored and leaf.allows_none:
            key = key.upper()  # Otherwise, it may be YAML's null.
        self.keys[key] = self.variables[variable] = ""
        if not is_ignored and leaf.allows_none:
            self.variables[variable] = leaf.kind.texts[0]
            self._correct(Rule.EMPTY, group, leaf, None)
        elif not is_ignored and leaf.kind.annotation is Path:  # We refuse what the library reads as ".".
            self.keys[key] = self.variables[variable] = "."
        return not is_ignored

    def _texts(self, group: Group, leaf: Leaf) -> tuple[str, str]:
        """Return the text of the key, and that of the variable."""
        kind = leaf.kind
        text = self._random.choice(kind.texts)
        if leaf.allows_none and group.options["env_parse_none_str"] and self._chance(0.4):
            text = group.options["env_parse_none_str"]
        elif kind.annotation is Mode and self._chance(0.3):
            text = "FAST"
        elif kind.annotation is timedelta and leaf.has_reader and self._chance(0.5):
            text = "30"
        elif kind.annotation in (int, float, date) and self._chance(0.05):
            text = "9 9"
        elif kind.spellings and not leaf.has_reader and self._chance(0.3):
            self.rules.add(Rule.SPELLING)
            return self._random.choice(list(kind.spellings.items()))
        elif kind is NUMBER_OR_WORD and text.isdigit():
            self._correct(Rule.UNION, group, leaf, int(text))
        return text, text

    def _correct(self, rule: Rule, group: Group, leaf: Leaf, value: Any) -> None:
        self.rules.add(rule)
        self.corrections[*group.path, leaf.name] = value

    def _names(self, group: Group, leaf: Leaf) -> tuple[str, str]:
        """Return the name of the key, and that of the variable."""
        options = group.options
        by_alias = bool(leaf.aliases) and not (
            options["populate_by_name"] and not group.is_nested and self._chance(0.3)
        )
        name = self._random.choice(leaf.aliases) if by_alias or leaf.json_name else leaf.name
        has_prefix = group.is_nested or name == leaf.name or options.get("env_prefix_target") == "all"
        prefix = options["env_prefix"] if has_prefix else ""
        path = [*group.path, name] if group.is_nested else [name]
        delimiter = options.get("env_nested_delimiter", "")
        variable = prefix + delimiter.join(path)
        key = variable.upper()
        if options.get("case_sensitive"):
            self.rules.add(Rule.CASE)
        else:
            variable = key
        if group.is_nested and delimiter in name and not options["env_nested_max_split"]:
            self.rules.add(Rule.DELIMITER_IN_NAME)
        if group.is_nested and (self._omits_prefix or self._chance(0.1)):
            self.rules.add(Rule.SLASH)
            key = "/".join(path).lower()
        elif self._omits_prefix and prefix and not group.path:
            self.rules.add(Rule.OPTIONAL_PREFIX)
            key = name.upper()
        return key, variable

    def _write_foreign_names(self) -> None:
        """Add the variables of other programs, which both readers must ignore."""
        prefix = self._options["env_prefix"]
        names = [prefix + "OTHER", "PATH_OF_ANOTHER_PROGRAM"]
        for group in self._groups:
            is_declared = not prefix and (not group.path or self._options["env_nested_delimiter"] == "_")
            if not is_declared:
                leaves = [leaf for leaf in group.leaves if not leaf.is_required and self._chance(0.3)]
                names += ["_".join([*group.path, leaf.name]) for leaf in leaves]
        for name in names:
            self.keys[name.upper()] = self.variables[name.upper()] = "1"


def _has_extras(model: type[BaseModel]) -> bool:
    return bool(model.model_fields.keys() & {"trail", "session", "signing_key"})


def _can_have_plain_default(leaf: Leaf) -> bool:
    """Return whether a default model can be made from the leaf's first text, and is then passed on as it is."""
    return not leaf.aliases and not leaf.has_reader and not leaf.kind.texts[0].startswith(("[", "{"))
