"""Recognizes the errors with which an older node refuses what it does not know."""

from __future__ import annotations

import re

from attrs import evolve

from minicloud.client.errors import ErrorResponse, ProblemDetails
from minicloud.client.requests import ClientRequest
from minicloud.client.responses import problem
from minicloud.client.transports.interface import NodeResponse

_NEWER_FIELD = re.compile(r"unknown field (`(?:flags|lease|lock)`)")
"""How a node of 0.2 rejects a line of a later export or backup."""


def rejects_idempotency_key(found: ProblemDetails) -> bool:
    """Return whether a write may succeed without that header: during a rolling upgrade, or on a node of minicloud 0.1."""
    return found.code in ("upgrade_needed", "unsupported")


def check_version(request: ClientRequest, response: NodeResponse) -> None:
    """Raise ErrorResponse, with the version that is needed, if a node is too old for the request."""
    if response.status not in (400, 404, 405):
        return
    found = problem(response)
    if _is_too_new(found):
        needs = f"This needs minicloud {request.needs}"
    elif found.code in ("bad_line", "bad_backup") and (unknown := _NEWER_FIELD.search(found.detail)):
        needs = f"The field {unknown[1]} needs minicloud 0.3"
    else:
        return
    detail = f"{needs} or later, but {response.server} runs an older version."
    raise ErrorResponse(response.server, evolve(found, detail=detail))


def _is_too_new(found: ProblemDetails) -> bool:
    """Return whether a node does not know the route or a parameter. The client sends only those of its own version."""
    if "unknown_parameter" in found.document:
        return True
    # Nodes before 0.4 say it only in words, and those can no longer change.
    is_unknown_parameter = found.code == "bad_parameter" and found.detail.startswith("unknown parameter")
    is_unknown_field = (
        found.code == "bad_body" and "unknown field `lease` - at" in found.detail and ".put`" in found.detail
    )
    return (
        is_unknown_parameter or is_unknown_field or found.code in ("unsupported", "unknown_path", "method_not_allowed")
    )
