"""The options that the routes declare: parameters, headers and fields of JSON bodies.

An option can look at the request of a case, and can add itself to that request.
"""

import json
from base64 import b64encode
from contextlib import suppress
from functools import cache

import attrs
import msgspec.inspect as types
from attrs import field, frozen

from minicloud.consul.parsing import ReadQuery, WriteQuery
from minicloud.consul.transactions import _KeyOperation
from minicloud.web.options import options_of
from tests.unit.web.guarded_routes import DECLARED

CONSUL_PARAMETERS = {"wait_s": "wait", "session": "acquire", "verb": "release", "timeout_s": None}
"""The parameters behind those fields of Consul's queries that have another name."""


@frozen
class Parameter:
    name: str
    description: str
    """Routes share an option if it has the same name and description."""
    kind: object = field(eq=False, default=None)

    def values_in(self, case):
        query = _query_of(case)
        return [query[self.name]] if self.name in query else []

    def likely_values(self, texts):
        """Return each choice, a small number, or those of ``texts`` that are valid."""
        if self.kind is None:
            return []
        schema = self.kind.schema
        if "enum" in schema:
            return schema["enum"]
        if schema["type"] == "boolean":
            return [""]
        if schema["type"] == "integer":
            return [str(max(1, schema.get("minimum", 1)))]
        return [text for text in texts if self._accepts(text)]

    def _accepts(self, text):
        with suppress(ValueError):
            return self.kind.parse(text) is not None
        return False

    def added_to(self, case, value):
        query = _query_of(case) | {self.name: value}
        parts = [f"{name}={text}" if text else name for name, text in query.items()]
        return case._replace(target=f"{case.target.partition('?')[0]}?{'&'.join(parts)}")


@frozen
class Header:
    name: str

    def values_in(self, case):
        return [case.headers[self.name]] if self.name in case.headers else []

    def likely_values(self, texts):
        return []

    def added_to(self, case, value):
        return case._replace(headers=case.headers | {self.name: value})


@frozen
class BodyField:
    name: str
    struct: type
    kind: types.Type = field(eq=False, repr=False)
    find_objects: object = field(eq=False, repr=False)
    """Takes a parsed body, and yields a pair for each JSON object in it: its struct's class, and the object."""

    def values_in(self, case):
        return [each[self.name] for each in self._objects(_parsed(case.body)) if self.name in each]

    def likely_values(self, texts):
        values = []
        for kind in _alternatives(self.kind):
            match kind:
                case types.BoolType():
                    values += [True, False]
                case types.IntType():
                    values += [1]
                case types.LiteralType():
                    values += kind.values
                case types.StrType() | types.RawType():
                    values += texts
                case types.BytesType():
                    values += [b64encode(text.encode()).decode() for text in texts]
        return values

    def added_to(self, case, value):
        """Set the field in each object that can have it."""
        body = _parsed(case.body)
        objects = self._objects(body)
        for each in objects:
            each[self.name] = value
        return case._replace(body=_encoded(body)) if objects else case

    def _objects(self, body):
        return [each for struct, each in self.find_objects(body) if struct is self.struct]


@cache
def options_of_route(route):
    declared = DECLARED[route]
    if declared.template.startswith("/v1/"):
        return _options_of_consul(route)
    options = [Header(header.name) for header in declared.headers]
    for name, each in options_of(declared.options).items() if declared.options else ():
        options.append(Parameter(name, each.metadata["description"], each.metadata["kind"]))
    if declared.body is not None and not isinstance(declared.body, bytes):
        body_type = types.type_info(declared.body)
        for struct in _structs_in(body_type):
            options += [
                BodyField(each.encode_name, struct.cls, each.type, lambda body: _objects_in(body_type, body))
                for each in struct.fields
            ]
    return list(dict.fromkeys(options))


def _options_of_consul(route):
    """Consul's routes parse their own requests, so the options are read from the results of that."""
    query = ReadQuery if route.startswith("GET") else WriteQuery
    names = [CONSUL_PARAMETERS.get(each.name, each.name) for each in attrs.fields(query)]
    options = [Parameter(name, query.__name__) for name in names if name]
    if route == "PUT /v1/txn":
        options += [
            BodyField(name.title(), _KeyOperation, types.AnyType(), _steps_in)
            for name in _KeyOperation.__struct_fields__
        ]
    return options


def _steps_in(body):
    return [(_KeyOperation, step["KV"]) for step in body]


def _query_of(case):
    parts = (part.partition("=") for part in case.target.partition("?")[2].split("&") if part)
    return {name: value for name, _, value in parts}


_NUMBER_WORDS = (b"<lease>", b"<revision>")  # They stand for JSON numbers, so they have no quotes.


def _parsed(body):
    for word in _NUMBER_WORDS:
        body = body and body.replace(b":" + word, b':"' + word + b'"')
    return json.loads(body or b"{}")


def _encoded(parsed):
    body = json.dumps(parsed, separators=(",", ":")).encode()
    for word in _NUMBER_WORDS:
        body = body.replace(b'"' + word + b'"', word)
    return body


def _alternatives(kind):
    if isinstance(kind, types.Metadata):
        return _alternatives(kind.type)
    if isinstance(kind, types.UnionType):
        return [alternative for each in kind.types for alternative in _alternatives(each)]
    return [kind]


def _structs_in(kind):
    for each in _alternatives(kind):
        if isinstance(each, types.StructType):
            yield each
            for member in each.fields:
                yield from _structs_in(member.type)
        elif isinstance(each, types.CollectionType):
            yield from _structs_in(each.item_type)
        elif isinstance(each, types.DictType):
            yield from _structs_in(each.value_type)


def _objects_in(kind, value):
    for each in _alternatives(kind):
        if isinstance(each, types.StructType) and isinstance(value, dict):
            yield each.cls, value
            for member in each.fields:
                yield from _objects_in(member.type, value.get(member.encode_name))
        elif isinstance(each, types.CollectionType) and isinstance(value, list):
            for item in value:
                yield from _objects_in(each.item_type, item)
        elif isinstance(each, types.DictType) and isinstance(value, dict):
            for item in value.values():
                yield from _objects_in(each.value_type, item)
