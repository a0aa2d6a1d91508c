"""Other people's tools accept ``/openapi.json``, and a client that they generate from it works."""

import importlib
import inspect
import json
import re
import subprocess
import sys
from io import BytesIO

import httpx
import pytest

from tests.support.documented import description

BINARY = bytes(range(256))


def objects_in(node):
    if isinstance(node, dict):
        yield node
        node = list(node.values())
    if isinstance(node, list):
        for each in node:
            yield from objects_in(each)


@pytest.mark.thorough
def test_the_validator_accepts_the_document(world):
    from openapi_spec_validator import validate

    validate(world.ask("GET", "/openapi.json").json)


def test_every_integer_has_64_bits_and_every_body_has_a_schema():
    """Without them, a generated Go client overflows on a revision, and sends an empty value."""
    objects = list(objects_in(description()))
    assert {each.get("format") for each in objects if each.get("type") == "integer"} == {"int64"}
    assert all("schema" in body for each in objects for body in each.get("content", {}).values())


def types_of(template):
    return list(description()["paths"][template]["get"]["responses"]["200"]["content"])


@pytest.mark.parametrize("template", ["/kv", "/kv/{key}", "/events", "/metrics"])
def test_the_first_type_of_a_response_is_the_one_that_a_plain_request_gets(world, template):
    """Generators take a method's return type from the first one."""
    world.put("a")
    response = world.begin("GET", template.format(key="a"))
    assert response["Content-Type"].partition(";")[0] == types_of(template)[0].partition(";")[0]


@pytest.mark.parametrize("accepted", [slice(1), slice(None)], ids=["the first type", "all types"])
def test_a_client_that_accepts_the_described_types_can_page_group_and_count(world, accepted):
    """OpenAPI Generator's Python client asks for the first type, and its native Java client for all."""

    def get(query):
        return world.ask("GET", f"/kv?{query}", {"Accept": ", ".join(types_of("/kv")[accepted])}).json

    world.put("app/a")
    world.put("app/b")
    first = get("limit=1")
    second = get(f"cursor={first['next_cursor']}")
    assert [item["key"] for item in first["items"] + second["items"]] == ["app/a", "app/b"]
    assert get("delimiter=/")["prefixes"] == [{"prefix": "app/", "count": 2}]
    assert get("count=true")["count"] == 2


def test_a_client_that_accepts_all_types_gets_an_export_unless_it_pages(world):
    response = world.begin("GET", "/kv", {"Accept": ", ".join(types_of("/kv"))})
    assert response["Content-Type"] == "application/x-ndjson"


def fields_in(part):
    """Yield the name and the schema of each field that a part of the document refers to."""
    for reference in {each["$ref"] for each in objects_in(part) if "$ref" in each}:
        *_, kind, name = reference.split("/")
        component = description()["components"][kind][name]
        for field, schema in component.get("properties", {}).items():
            yield f"{name}.{field}", schema
        yield from fields_in(component)


@pytest.mark.parametrize(
    "subject", ["/kv", "/txn", "/history", "/undo", "/apply", "/copy", "/forget", "/locks", "/leases"]
)
def test_every_field_is_described(subject):
    routes = [route for path, route in description()["paths"].items() if path.startswith(subject)]
    fields = dict(fields_in(routes))
    assert "ProblemDocument.code" in fields
    assert [name for name, schema in fields.items() if not schema.get("description")] == []


def test_no_field_is_described_in_the_terms_of_the_source():
    for name, schema in fields_in(description()["paths"]):
        assert not re.search(r"\bNone\b|\bMAX_| :\w+:`", schema.get("description", "")), name


def test_a_field_gets_its_own_docstring_even_if_it_is_renamed_or_inherited():
    fields = dict(fields_in(description()["paths"]))
    assert fields["TransactionBody.else"]["description"].startswith("The operations that run instead")
    assert fields["ForgetDocument.revision"]["description"] == "The revision of this request."


def test_a_node_whose_source_is_gone_still_describes_its_routes(world, monkeypatch):
    def find_nothing(module):
        raise OSError("could not get source code")

    monkeypatch.setattr(inspect, "getsource", find_nothing)
    schemas = world.ask("GET", "/openapi.json").json["components"]["schemas"]
    assert schemas["PutDocument"]["properties"]["created"] == {"type": "boolean"}


@pytest.fixture
def generated(world, tmp_path, monkeypatch):
    """Generate a client, and return a function that imports its modules."""
    (tmp_path / "openapi.json").write_bytes(world.ask("GET", "/openapi.json").body)
    as_bytes = dict.fromkeys(("application/x-ndjson", "application/vnd.msgpack"), "application/octet-stream")
    config = {"post_hooks": [], "content_type_overrides": as_bytes}
    (tmp_path / "config.json").write_text(json.dumps(config))
    options = "--path openapi.json --config config.json --meta none --output-path generated --fail-on-warning"
    command = [sys.executable, "-m", "openapi_python_client", "generate", *options.split()]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    monkeypatch.syspath_prepend(tmp_path)
    return lambda name: importlib.import_module(f"generated.{name}")


@pytest.mark.thorough
def test_a_generated_client_writes_reads_and_pages(world, generated):
    def send(request):
        response = world.begin(request.method, request.url.raw_path, request.headers.items(), request.read())
        return httpx.Response(response.code, headers={"Content-Type": response["Content-Type"]}, content=response.body)

    def call(operation, *arguments, **options):
        return generated(f"api.default.{operation}").sync(*arguments, client=client, **options)

    client = generated("client").Client("http://127.0.0.1:9001", httpx_args={"transport": httpx.MockTransport(send)})
    file, models = generated("types").File, generated("models")
    put = call("put_kv_key", "a/../b", body=file(BytesIO(BINARY)))
    assert (put.created, put.revision, world.value("a/../b")) == (True, world.revision(), BINARY)
    assert call("get_kv_key", "a/../b").payload.read() == BINARY
    assert call("put_kv_key", "a/../b", body=file(BytesIO()), if_none_match="*").code == "precondition_failed"
    assert call("post_kv", body=file(BytesIO(b'{"key":"k","value":"v"}'))).written == 1
    read = models.OperationBody(get=models.KeyBody("k"))
    assert call("post_txn", body=models.TransactionBody(then=[read])).results[0]["value"] == "v"
    first = call("get_kv", limit=1)
    second = call("get_kv", limit=1, cursor=first.next_cursor)
    assert [item.key for item in first.items + second.items] == ["a/../b", "k"]
    assert call("get_kv", count=True).count == 2
