"""Checks that a route declares what it returns. Every test of a route does that, so nothing can be left out of ``/openapi.json``."""

import gzip
import json
import re
from functools import cache

import msgspec
from werkzeug.exceptions import HTTPException

from minicloud.web.app import Site
from minicloud.web.pages.openapi import Description
from minicloud.web.routing import Access, RouteTable

ROUTES = RouteTable(Site.app)
ORIGIN = re.compile(rb"^https?://[^/]*")


@cache
def description():
    """Return the OpenAPI document of a node that requires the token for reads and writes."""
    return Description(ROUTES, (Access.READER, Access.WRITER)).document()


def check_documented(method, target, has_body, response):
    """Fail if the route does not declare this response, or that it takes a body."""
    target = target.encode() if isinstance(target, str) else target
    if target.startswith(b"/v1/"):
        return  # The description has only the native routes.
    try:
        _, declared, _ = ROUTES.find(method.encode(), ORIGIN.sub(b"", target.partition(b"?")[0]) or b"/")
    except HTTPException as error:
        assert response.code in (400, 403, 421, 431, error.code)
        return
    operation = description()["paths"][declared.template][declared.method.lower()]
    documented = operation["responses"].get(str(response.code))
    assert documented is not None, f"{method} {declared.template} does not declare the status {response.code}"
    if not response.body:
        return
    if response.code >= 400:
        assert f"`{response.problem}`" in documented["description"], f"{method} {declared.template}: {response.problem}"
    elif response.code == 200:
        ignores_body = method not in ("POST", "PUT")
        assert not has_body or ignores_body or "requestBody" in operation, (
            f"{method} {declared.template} does not declare its body"
        )
        body = gzip.decompress(response.body) if response.get("Content-Encoding") == "gzip" else response.body
        assert is_declared(declared.returns, response["Content-Type"], body), body


def is_declared(returns, content_type, body):
    """Whether a body is of a declared type, without any further fields."""
    types = returns if isinstance(returns, tuple) else (returns,)
    if content_type != "application/json":
        return content_type.partition(";")[0] in {
            each.decode().partition(";")[0] for each in types if isinstance(each, bytes)
        }
    return any(not isinstance(each, bytes) and is_a(each, body) for each in types)


def is_a(json_type, body):
    try:
        return msgspec.to_builtins(msgspec.json.decode(body, type=json_type)) == json.loads(body)
    except msgspec.ValidationError:
        return False
