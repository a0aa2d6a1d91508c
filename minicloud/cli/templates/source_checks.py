"""Finds the mistakes in a parsed template that do not depend on the values."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping

from jinja2 import Environment, TemplateAssertionError, nodes

_Parts = list[nodes.Expr]  # The text and the {{ tags }} that a template prints, in order.

_ANSIBLE_FILTERS = {"to_json": "tojson", "to_nice_json": "tojson(2)", "quote": "shell"}
_QUOTING_FILTERS = ("tojson", "shell", "nginx")
_URL_FILTERS = ("urlencode", "safe", "int", "float", "bool", "length", "count", "round", "abs", "sum", "wordcount")
_LOOP_NUMBERS = ("index", "index0", "revindex", "revindex0", "length", "depth", "depth0", "first", "last")
_NEVER_STRINGS = (nodes.Compare, nodes.Test, nodes.UnaryExpr, nodes.Sub, nodes.Div, nodes.FloorDiv, nodes.Pow)

# These patterns are searched in the template's own text, in which a NUL stands for each tag. The
# first group has the tags that are meant.
_PARTS_OF_URLS = (
    # The user name and the password. In ``sqlserver://db1;user=me@corp``, the @ is in an option.
    re.compile(r"""://((?:(?![;,]\w+=)[^\s/?#"'<>])*)@"""),
    re.compile(r"""://[^\s?#"'<>]*+\?([^\s#"'<>]*)"""),  # The query.
    re.compile(r"""\?([\w.&\[\]\0-]+=[^\s#"'<>]*)"""),  # The query of a URL without a scheme.
)
_QUOTED = re.compile(r"""("(?:\\.|[^"\\\n])*+"|'[^'\n]*')""")


def check_source(tree: nodes.Template, environment: Environment) -> None:
    """Raises TemplateAssertionError."""
    for node in tree.find_all((nodes.Include, nodes.Import, nodes.FromImport, nodes.Extends)):
        raise TemplateAssertionError("reads another file, which a template cannot do. Copy its text here", node.lineno)
    _check_names(tree, environment)
    encoded_names = _encoded_names(tree)
    quoted_names = _quoted_names(tree)
    for parts in _variants(tree.body):
        for tag in _tags_in(parts, _PARTS_OF_URLS):
            if not _fits_url(tag, encoded_names):
                raise TemplateAssertionError(
                    "is in the user name, the password or the query of a URL. Add urlencode", tag.lineno
                )
        for tag in _tags_in(parts, [_QUOTED]):
            if name := _quoting_filter(tag, quoted_names):
                raise TemplateAssertionError(
                    f"is inside quotes, but {name} adds its own quotes. Remove those around the tag. "
                    f'To add text, write {{{{ ("Bearer " ~ X) | {name} }}}}',
                    tag.lineno,
                )


def _check_names(tree: nodes.Template, environment: Environment) -> None:
    """Inside an ``if``, Jinja would notice an unknown filter only when a setting leads there."""
    for call in tree.find_all(nodes.Filter):
        for name in filter(None, (call.name, _mapped_filter(call))):
            if name in _ANSIBLE_FILTERS:
                raise TemplateAssertionError(f"uses a filter of Ansible. Write {_ANSIBLE_FILTERS[name]}", call.lineno)
            if name not in environment.filters:
                raise TemplateAssertionError(f"uses the unknown filter {name}. Correct its name", call.lineno)
    for test in tree.find_all(nodes.Test):
        if test.name not in environment.tests:
            raise TemplateAssertionError(f"uses the unknown test {test.name}. Correct its name", test.lineno)


def _mapped_filter(call: nodes.Filter) -> str:
    """Return "shell" for ``map("shell")``, and "" for any other filter."""
    if call.name == "map" and call.args and isinstance(call.args[0], nodes.Const):
        return str(call.args[0].value)
    return ""


def _variants(body: Iterable[nodes.Node]) -> list[_Parts]:
    """Return ways in which the statements may print, such that each branch is in at least one."""
    choices = [_variants_of(node) for node in body]
    count = max(map(len, choices), default=1)
    return [[part for each in choices for part in each[min(index, len(each) - 1)]] for index in range(count)]


def _variants_of(node: nodes.Node) -> list[_Parts]:
    match node:
        case nodes.Output():
            return _variants(node.nodes)
        case nodes.Const(value=str(text)):
            return [[nodes.TemplateData(text)]]
        case nodes.CondExpr():  # As in ``{{ "?" if loop.first else "&" }}``.
            return [parts for branch in (node.expr1, node.expr2) if branch for parts in _variants_of(branch)]
        case nodes.Expr():
            return [[node]]
    return _variants_of_statement(node)


def _variants_of_statement(statement: nodes.Node) -> list[_Parts]:
    branches = [getattr(statement, "body", []), *(each.body for each in getattr(statement, "elif_", []))]
    if otherwise := getattr(statement, "else_", []):
        branches.append(otherwise)
    variants = [parts for branch in branches for parts in _variants(branch)]
    if isinstance(statement, nodes.Macro | nodes.AssignBlock):  # Their text is printed elsewhere.
        line_end = nodes.TemplateData("\n")
        return [[line_end, *parts, line_end] for parts in variants]
    return variants


def _tags_in(parts: _Parts, patterns: Iterable[re.Pattern[str]]) -> Iterator[nodes.Expr]:
    text = ""
    tags = {}
    for part in parts:
        if isinstance(part, nodes.TemplateData):
            text += part.data
        else:
            tags[len(text)] = part
            text += "\0"
    for pattern in patterns:
        for found in pattern.finditer(text):
            yield from (tags[position] for position in range(*found.span(1)) if position in tags)


def _fits_url(value: nodes.Node | None, encoded_names: Collection[str]) -> bool:
    """Return whether the value is always encoded, a number, a boolean or a literal."""
    operands: list[nodes.Node | None]
    match value:
        case nodes.Name():
            return value.name in encoded_names
        case nodes.Getattr(node=nodes.Name(name="loop")):
            return value.attr in _LOOP_NUMBERS
        case nodes.Call(node=nodes.Name(name="range")):
            return True
        case nodes.Filter() if value.name in _URL_FILTERS or _mapped_filter(value) in _URL_FILTERS:
            return True
        case nodes.CondExpr():
            operands = [value.expr1, value.expr2]
        case _ if value is None or isinstance(value, _NEVER_STRINGS):
            return True
        case _:  # A literal has no operands.
            operands = list(value.iter_child_nodes())
    return all(_fits_url(operand, encoded_names) for operand in operands)


def _encoded_names(tree: nodes.Template) -> set[str]:
    """Return the template's own variables that only ever get values that fit into a URL."""
    unchecked = Counter(name.name for name in tree.find_all(nodes.Name) if name.ctx != "load")
    names: set[str] = set()
    for target, value in _bindings(tree):
        if isinstance(target, nodes.Name) and _fits_url(value, names):
            unchecked[target.name] -= 1
            if not unchecked[target.name]:
                names.add(target.name)
    return names


def _bindings(tree: nodes.Template) -> Iterator[tuple[nodes.Node, nodes.Node]]:
    for statement in tree.find_all(nodes.Stmt):
        match statement:
            case nodes.Assign():
                yield statement.target, statement.node
            case nodes.For():
                yield statement.target, statement.iter
            case nodes.With():
                yield from zip(statement.targets, statement.values, strict=True)


def _quoted_names(tree: nodes.Template) -> dict[str, str]:
    """Map each variable that the template sets only once to its quoting filter, or to ""."""
    counts = Counter(name.name for name in tree.find_all(nodes.Name) if name.ctx != "load")
    names: dict[str, str] = {}
    for target, value in _bindings(tree):
        if isinstance(target, nodes.Name) and counts[target.name] == 1:
            names[target.name] = _quoting_filter(value, names)
    return names


def _quoting_filter(value: nodes.Node | None, quoted_names: Mapping[str, str]) -> str:
    """Return the name of a filter whose quotes the value would have, or ""."""
    match value:
        case nodes.Name():
            return quoted_names.get(value.name, "")
        case nodes.Filter() if value.name in _QUOTING_FILTERS:
            return value.name
        case nodes.Filter() if _mapped_filter(value) in _QUOTING_FILTERS:
            return _mapped_filter(value)
        case nodes.Filter(name="indent" | "trim" | "default" | "d" | "string" | "join"):
            return _quoting_filter(value.node, quoted_names)
        case nodes.CondExpr():
            return _quoting_filter(value.expr1, quoted_names) or _quoting_filter(value.expr2, quoted_names)
        case nodes.Or():
            return _quoting_filter(value.left, quoted_names) or _quoting_filter(value.right, quoted_names)
    return ""
