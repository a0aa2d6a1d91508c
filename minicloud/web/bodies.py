"""Checks the content type of request bodies, and decodes JSON."""

from __future__ import annotations

import json
from typing import TypeVar

import msgspec

from minicloud.http.messages import Problem, bad_request
from minicloud.inputs.text import BadInput, Recoder, reject_garbled
from minicloud.web.request import KvRequest

Body = TypeVar("Body", bound=msgspec.Struct)

BAD_JSON = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""What the decoder raises for wrong input."""


def has_body(request: KvRequest) -> bool:
    """Return whether the request has a body."""
    return b"transfer-encoding" in request.headers or request.headers.get(b"content-length", b"0") != b"0"


def require_type(request: KvRequest, content_type: str) -> None:
    """Raise Problem (415) unless the request has ``content_type``. This prevents CSRF: an HTML form cannot send a JSON content type."""
    sent = request.headers.get(b"content-type", b"").partition(b";")[0].strip().lower()
    if sent != content_type.encode("ascii"):
        detail = f"This needs Content-Type: {content_type}."
        raise Problem(415, "unsupported_media_type", "Unsupported media type", detail)


def decode_json(request: KvRequest, body_type: type[Body], may_be_empty: bool = False) -> Body:
    """Return the decoded body. Raises Problem (415, or 400 with the name of the field)."""
    require_type(request, "application/json")
    try:
        if not request.body and may_be_empty:
            return body_type()
        text = _in_utf8(request.body)
        body = msgspec.json.decode(text, type=body_type)
        reject_repeated_fields(text)
        return body
    except BAD_JSON as error:
        raise bad_body(str(error)) from None


def reject_repeated_fields(text: bytes) -> None:
    """Raise Problem (400) if an object in valid JSON has a field twice. The decoder keeps the last one, so a condition would be lost."""
    json.loads(text, parse_int=str, object_pairs_hook=_check_names)


def _check_names(fields: list[tuple[str, object]]) -> None:
    names = set()
    for name, _ in fields:
        if name in names:
            raise bad_body(f"the field `{name}` is given more than once")
        names.add(name)


def bad_body(detail: str) -> Problem:
    """Return a 400 about the body."""
    return bad_request(detail, "bad_body", "Bad body")


def _in_utf8(body: bytes) -> bytes:
    """Return a body in plain UTF-8, whichever way its file was saved. Raises Problem (400)."""
    recoder = Recoder()
    text = recoder.add(body, is_last=True)
    try:
        if recoder.is_reencoded:
            reject_garbled(text)
    except BadInput as error:
        raise bad_body(error.reason) from None
    return text
