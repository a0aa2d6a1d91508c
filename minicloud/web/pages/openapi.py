"""``GET /openapi.json``: describes all routes in OpenAPI 3.1, from their declarations alone."""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from http import HTTPStatus
from itertools import pairwise
from types import NoneType
from typing import Any, get_args

import msgspec
from attrs import NOTHING

from minicloud import __version__
from minicloud.common.status import ALWAYS_COMPLETE
from minicloud.http.messages import JSON_TYPE, PROBLEM_TYPE, json_line
from minicloud.http.problems import Code, ProblemDocument
from minicloud.web.options import KEY, LEASE, matching, options_of
from minicloud.web.problems import Answer
from minicloud.web.routing import Access, Declaration, RouteTable, app

_DESCRIPTION = "Every node serves every route. HEAD works wherever GET does."
_SCHEMAS = "#/components/schemas/"
_PROBLEM = "#/components/responses/Problem"

_TEXT = {"type": "string"}

# The schema of an event stream. It names no type, because some tools would apply the type to the
# whole stream, and others to each event.
_EVENTS = {"description": "Server-sent events."}

# The schema of raw bytes. OpenAPI 3.1 does not require one, but without it, client generators omit
# the body or the whole operation.
_BINARY = {"type": "string", "format": "binary"}

# The errors that every route can return.
_ALWAYS = (
    Code.BAD_CONDITION,
    Code.BAD_REQUEST,
    Code.REQUEST_TIMEOUT,
    Code.BODY_TOO_LARGE,
    Code.EXPECTATION_FAILED,
    Code.MISDIRECTED_REQUEST,
    Code.HEADER_TOO_LARGE,
    Code.INTERNAL_ERROR,
    Code.OVERLOADED,
)

# Matches a class definition: its first line, and the indented lines that follow.
_CLASS = re.compile(r"\nclass (?P<name>\w+).*:(?:\n+ .*)+")


def _first_paragraph(docstring: str) -> str:
    return " ".join(docstring.partition("\n\n")[0].split())


def _parameters(declared: Declaration) -> Iterator[dict[str, Any]]:
    for name in re.findall("{(.*)}", declared.template):
        yield {"name": name, "in": "path", "required": True, "schema": (LEASE if name == "lease" else KEY).schema}
    for name, each in ({} if declared.options is None else options_of(declared.options)).items():
        yield {
            "name": name,
            "in": "query",
            "description": each.metadata["description"],
            "required": each.default is NOTHING,
            "schema": each.metadata["kind"].schema,
        }
    for header in declared.headers:
        yield {
            "name": header.name,
            "in": "header",
            "description": header.description,
            "schema": matching(header.pattern),
        }


def _for_generators(part: Any) -> Any:
    """The document would be valid without these changes, but some client generators need them."""
    if isinstance(part, list):
        return [_for_generators(each) for each in part]
    if not isinstance(part, dict):
        return part
    part = {name: _for_generators(each) for name, each in part.items()}
    if part.get("type") == "integer":
        part["format"] = "int64"  # Without a format, Go and Java clients use 32 bits.
    elif part.get("type") == "array" and "prefixItems" not in part:
        part.setdefault("items", {})
    elif "enum" in part and all(isinstance(each, str) for each in part["enum"]):
        part["type"] = "string"
    if isinstance(part.get("pattern"), str):
        # The suffix is needed only in Python, where ``$`` also matches before a final newline. Go's
        # regex library cannot compile the suffix.
        part["pattern"] = part["pattern"].removesuffix(r"(?!\n)")
        if part.get("default") == "":
            # An empty default means "not given". Remove it, because it might violate the pattern.
            del part["default"]
    return part


def _status_and_code(answer: Answer) -> tuple[str, str]:
    if isinstance(answer, tuple):
        return str(answer[0]), answer[1]
    return (str(answer.status), answer) if isinstance(answer, Code) else (str(answer), "")


def _schema_of_type(content_type: bytes) -> dict[str, str]:
    if content_type.startswith(b"text/event-stream"):
        return _EVENTS
    return _TEXT if content_type.startswith(b"text/") else _BINARY


def _structs_in(described: msgspec.inspect.Type) -> Iterator[msgspec.inspect.StructType]:
    match described:
        case msgspec.inspect.StructType():
            yield described
            for field in described.fields:
                yield from _structs_in(field.type)
        case msgspec.inspect.UnionType():
            for choice in described.types:
                yield from _structs_in(choice)
        case msgspec.inspect.CollectionType():
            yield from _structs_in(described.item_type)
        case msgspec.inspect.DictType():
            yield from _structs_in(described.value_type)
        case msgspec.inspect.Metadata():
            yield from _structs_in(described.type)


def _field_docs(struct: type[msgspec.Struct]) -> dict[str, str]:
    """Python discards the docstrings of fields when it compiles a module.

    So they are read from the source file, and only when a client requests the API description.
    """
    docs: dict[str, str] = {}
    for base in reversed(struct.__mro__):
        if issubclass(base, msgspec.Struct) and base is not msgspec.Struct:
            docs.update(_own_docs(base))
    return docs


def _own_docs(struct: type[msgspec.Struct]) -> Iterator[tuple[str, str]]:
    for field, following in pairwise(_statements(struct)):
        match field, following:
            case ast.AnnAssign(target=ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                yield name, " ".join(text.split())


def _statements(struct: type[msgspec.Struct]) -> list[ast.stmt]:
    """The class is found with a regular expression.

    ``inspect.getsource(struct)`` would parse the whole module once for each class, which would
    stall the node. Without a source file, the result is empty.
    """
    try:
        source = inspect.getsource(sys.modules[struct.__module__])
    except OSError:
        return []
    classes = {found["name"]: found[0] for found in _CLASS.finditer(source)}
    if struct.__name__ not in classes:
        return []
    (definition,) = ast.parse(classes[struct.__name__]).body
    assert isinstance(definition, ast.ClassDef)
    return definition.body


def _complete(schema: dict[str, Any], struct: msgspec.inspect.StructType) -> None:
    """Add what msgspec omits from a struct's schema: field descriptions and required fields."""
    properties = schema["properties"]
    docs = _field_docs(struct.cls)
    for field in struct.fields:
        if field.name in docs:
            properties[field.encode_name]["description"] = docs[field.name]
    if struct.cls in ALWAYS_COMPLETE:
        schema["required"] = list(properties)
        for each in properties.values():
            each.pop("default", None)


class Description:
    """Describes routes. ``guarded`` lists the access levels that need the token."""

    def __init__(self, routes: RouteTable, guarded: tuple[Access, ...]) -> None:
        self._routes = routes
        self._guarded = guarded
        self._schemas: dict[str, Any] = {}

    def encode(self) -> bytes:
        """Double backticks from docstrings become single ones, for Markdown."""
        return json_line(self.document()).replace(b"``", b"`")

    def document(self) -> dict[str, Any]:
        problem = {"description": "An error", "content": self._content((ProblemDocument,), PROBLEM_TYPE)}
        document: dict[str, Any] = _for_generators(
            {
                "openapi": "3.1.0",
                "info": {"title": "minicloud", "version": __version__, "description": _DESCRIPTION},
                "paths": {
                    each.template: {
                        method.decode("ascii").lower(): self._operation(declared, app.endpoints[function].__doc__)
                        for method, (function, declared) in sorted(each.endpoints.items())
                        if method != b"HEAD"
                    }
                    for each in self._routes.routes
                },
                "components": {
                    "schemas": self._schemas,
                    "responses": {"Problem": problem},
                    "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
                },
            }
        )
        return document

    def _operation(self, declared: Declaration, docstring: str | None) -> dict[str, Any]:
        operation: dict[str, Any] = {
            "operationId": "_".join(re.findall(r"\w+", f"{declared.method.lower()} {declared.template}")),
            "summary": _first_paragraph(docstring or ""),
            "parameters": list(_parameters(declared)),
            "responses": self._responses(declared),
        }
        if declared.body is not None:
            body, *others = get_args(declared.body) or (declared.body,)
            operation["requestBody"] = {"required": others != [NoneType], "content": self._content((body,))}
        if declared.access in self._guarded:
            operation["security"] = [{"token": []}]
        return operation

    def _responses(self, declared: Declaration) -> dict[str, Any]:
        returned = declared.returns if isinstance(declared.returns, tuple) else (declared.returns,)
        responses: dict[str, Any] = {}
        if returned == (None,):
            responses["204"] = {"description": "Done"}
        elif returned:
            responses["200"] = {"description": "OK", "content": self._content(returned)}
        for status, code in sorted(set(map(_status_and_code, (*declared.otherwise, *self._implied(declared))))):
            if not code:
                responses[status] = {"description": HTTPStatus(int(status)).phrase}
            elif status in responses:
                responses[status]["description"] += f", `{code}`"
            else:
                responses[status] = {"$ref": _PROBLEM, "description": f"`{code}`"}
        return responses

    def _implied(self, declared: Declaration) -> Iterator[Answer]:
        """Yield the errors that a route's declaration does not list.

        They follow from its access level, method, options, headers and body.
        """
        yield from _ALWAYS
        if declared.access in self._guarded:
            yield from (Code.UNAUTHORIZED, Code.FORBIDDEN, Code.NOT_CAUGHT_UP)
        if declared.method != "GET":
            yield Code.FOREIGN_ORIGIN
            yield Code.UNSUPPORTED_ENCODING
        if declared.options is not None:
            yield Code.BAD_PARAMETER
            yield from declared.options.problems
        for header in declared.headers:
            yield from header.problems
        if declared.template.endswith("{key}"):
            yield Code.INVALID_KEY
            yield Code.KEY_CHANGED
        if declared.body is not None and not isinstance(declared.body, bytes):
            yield Code.BAD_BODY
            yield Code.UNSUPPORTED_MEDIA_TYPE

    def _content(self, returned: tuple[Any, ...], json_type: bytes = JSON_TYPE) -> dict[str, Any]:
        """The content types keep the order of the route's declaration.

        Generated clients use only the first.
        """
        schemas = [self._schema(each) for each in returned if not isinstance(each, bytes)]
        content: dict[str, Any] = {}
        for each in returned:
            if isinstance(each, bytes):
                content[each.decode("ascii")] = {"schema": _schema_of_type(each)}
            else:
                content[json_type.decode("ascii")] = {"schema": schemas[0] if len(schemas) == 1 else {"anyOf": schemas}}
        return content

    def _schema(self, described: Any) -> dict[str, Any]:
        """Also add the schemas of the structs that the type uses to ``self._schemas``."""
        (schema,), structs = msgspec.json.schema_components((described,), ref_template=_SCHEMAS + "{name}")
        for struct in _structs_in(msgspec.inspect.type_info(described)):
            name = struct.cls.__name__
            if name not in self._schemas:
                _complete(structs[name], struct)
                self._schemas[name] = structs[name]
        return schema
