"""Other people's tools accept ``/openapi.json``, and a client that they generate from it works."""

import importlib
import json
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
def test_a_generated_client_puts_and_gets_a_binary_value(world, generated):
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
