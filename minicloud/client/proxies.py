"""Explains the responses that a proxy causes. Its own errors tell a user little."""

from __future__ import annotations

from attrs import evolve

from minicloud.client.errors import ErrorResponse, InvalidResponse
from minicloud.client.requests import ClientRequest
from minicloud.client.responses import is_problem, problem
from minicloud.client.servers import path_of
from minicloud.client.transports.interface import NodeResponse


def check_refusal(request: ClientRequest, response: NodeResponse) -> None:
    """Raise an error with the cause if a proxy has refused a request, or has changed its path."""
    server = response.server
    if is_problem(response):
        found = problem(response)
        path = path_of(server)
        if found.code == "unknown_path" and path and request.needs in (None, "0.2"):
            detail = (
                f"The node at {server} does not know the path that it got. Check the address: "
                f"a proxy must remove {path} from each request."
            )
            raise ErrorResponse(server, evolve(found, detail=detail))
    elif response.status == 413:
        detail = f"A proxy at {server} refuses a request of this size. Raise its limit (nginx: client_max_body_size)."
        raise ErrorResponse(server, evolve(problem(response), detail=detail))
    elif response.status in (400, 404) and request.has_encoded_slash:
        raise InvalidResponse(
            server,
            f"the response has status {response.status}, and is not from a node. This key needs %2F in its path, "
            "which a proxy may refuse (Apache: set AllowEncodedSlashes NoDecode)",
        )
