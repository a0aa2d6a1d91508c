"""``GET /openapi.json`` describes what really happens: schemathesis makes requests from it, and compares the responses with it."""

import json
from io import BytesIO
from urllib.parse import urlsplit

import pytest
import requests
import schemathesis
from hypothesis import given, settings
from requests.adapters import BaseAdapter, HTTPAdapter
from schemathesis import GenerationMode
from schemathesis.config import SchemathesisConfig
from urllib3 import HTTPResponse

from tests.support.documented import description

pytestmark = pytest.mark.thorough

TOKEN = "s3cret"
CHECKS = {
    # A description cannot say which parameters exclude each other.
    "positive_data_acceptance": {"enabled": False},
    # Some requests are accepted that do not match it, such as ?stale= for ?stale=true.
    "negative_data_rejection": {"enabled": False},
    # This check would not use our adapter. test_access.py has more of the kind.
    "ignored_auth": {"enabled": False},
    # A read that waits for a future revision gets a 504.
    "not_a_server_error": {"expected-statuses": ["2xx", "3xx", "4xx", 504]},
}
SCHEMA = schemathesis.openapi.from_dict(description(), config=SchemathesisConfig.from_dict({"checks": CHECKS}))
OPERATIONS = {each.ok().label: each.ok() for each in SCHEMA.get_all_operations()}


@schemathesis.serializer("application/x-ndjson")
def lines_of_json(context, value):
    return b"\n".join(json.dumps(each).encode() for each in (value if isinstance(value, list) else [value]))


@schemathesis.serializer("application/vnd.msgpack")
def as_given(context, value):
    """The description calls such a body a binary string."""
    return (
        value if isinstance(value, bytes) else getattr(value, "data", None) or json.dumps(value, default=repr).encode()
    )


class MemoryAdapter(BaseAdapter):
    """Lets ``requests`` talk to the nodes of a world."""

    def __init__(self, world):
        super().__init__()
        self.world = world

    def send(self, request, **options):
        node = urlsplit(request.url).hostname
        response = self.world.begin(request.method, request.path_url, request.headers.items(), request.body, node)
        headers = {name: ", ".join(values) for name, values in response.headers.items() if name != "transfer-encoding"}
        raw = HTTPResponse(BytesIO(response.body), headers, response.code, preload_content=False)
        return HTTPAdapter().build_response(request, raw)

    def close(self):
        pass


@pytest.mark.fuzz
@pytest.mark.parametrize("label", OPERATIONS)
def test_schemathesis_finds_nothing(make_world, label, node):
    operation = OPERATIONS[label]
    # Most random timeouts are too long, and a short wait is enough.
    names = {"timeout", "wait"} if label in ("POST /locks/{key}", "GET /top") else {"timeout"}
    query = {each.name: "1s" for each in operation.query if each.name in names} or None
    valid, invalid = (operation.as_strategy(mode, query=query) for mode in GenerationMode)
    world = make_world(auth_token=TOKEN, auth_reads=True)
    session = requests.Session()
    session.mount("http://", MemoryAdapter(world))
    server = f"http://{world.member(node).http_addr}"

    @settings(derandomize=True, max_examples=100)
    @given(valid | invalid)
    def check(case):
        response = case.call_and_validate(server, session, {"Authorization": f"Bearer {TOKEN}"})
        assert response.status_code != 504 or response.json()["code"] == "read_timeout"

    check()


def test_the_description_is_valid():
    SCHEMA.validate()
