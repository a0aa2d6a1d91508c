"""Declares the routes on one Klein app, and finds the route of a request. Klein runs the routes' functions.

Klein's router decodes and normalises paths, but a key must arrive exactly as sent. So ``RouteTable`` copies the routes from Klein,
and does its own path matching.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from attrs import NOTHING, field, frozen
from klein import Klein

from minicloud.http.messages import Problem, Response, Result
from minicloud.web.options import QueryOptions, options_of
from minicloud.web.request import KvRequest


class Access(enum.Enum):
    """Who may use a route."""

    OPEN = "open"
    """Everybody: the route shows no keys and changes nothing."""
    READER = "reader"
    """Needs the token if ``auth_reads`` is set; otherwise open."""
    WRITER = "writer"
    """Needs the token if the cluster has one; otherwise open."""
    CLOSED = "closed"
    """Nobody. This is the default, so that a route is not open by accident."""


_declarations: dict[tuple[str, str], Declaration] = {}
"""All declarations, keyed by method and path template."""
app = Klein()

_Function = TypeVar("_Function", bound=Callable[[Any, Any], Result])


@frozen
class Header:
    """A request header that a route reads."""

    name: str
    description: str
    pattern: str
    """The regular expression that valid values match."""
    problems: tuple[str, ...]
    """The errors that this header can cause, see ``Declaration.otherwise``."""


@frozen
class Declaration:
    """Declares the function for one HTTP method and path. The function is called with the ``Site`` and the request.

    ``/openapi.json`` describes each route with its declaration and the first line of the function's docstring.
    """

    method: str
    """The HTTP method. A GET route also serves HEAD."""
    template: str
    """The path, such as ``/kv/{key}``. A final placeholder in braces matches the rest of the path, including slashes."""
    access: Access = Access.CLOSED
    options: type[QueryOptions] | None = None
    """The class that declares the query parameters. If None, the route ignores the query string."""
    headers: tuple[Header, ...] = ()
    body: Any = None
    """The request body: its Python type if it is JSON, otherwise its content type. ``X | None`` means that the body is optional."""
    returns: Any = None
    """The body of a successful response, declared like ``body``. A tuple lists alternatives; None means a 204."""
    otherwise: tuple[str, ...] = ()
    """The other responses. Each is a status (``304``), or a status and a problem code (``404 key_not_found``). Omit responses that other
    fields imply, such as ``401 unauthorized``."""
    is_vital: bool = False
    """Whether the route is still served when the server is at its connection limit. True for health checks, status, metrics and joins."""
    begin: Callable[[Any, KvRequest], Response | None] | None = None
    """A hook that runs before the request's body is read. It may set limits for the request, or respond early."""
    defaults: Any = field(init=False)
    """The options for an empty query string, so that most requests need no parsing. None if ``options`` is None or has a required
    parameter."""
    header_names: frozenset[bytes] = field(init=False)
    """The names of ``headers``, in lower case."""

    @header_names.default
    def _header_names(self) -> frozenset[bytes]:
        return frozenset(header.name.lower().encode("ascii") for header in self.headers)

    @defaults.default
    def _defaults(self) -> Any:
        if self.options is None or any(each.default is NOTHING for each in options_of(self.options).values()):
            return None
        return self.options()

    def __call__(self, function: _Function) -> _Function:
        """Register the function for this route, and return it unchanged."""
        _declarations[self.method, self.template] = self
        app.route(self.template, methods=[self.method])(function)  # type: ignore[type-var]  # Klein's types allow only results that it renders itself
        return function


route = Declaration
"""The decorator of a route's function."""


@frozen
class Route:
    """One path and its methods."""

    template: str
    """The declared path, such as ``/kv/{key}``. Also the route's label in the metrics."""
    endpoints: Mapping[bytes, tuple[str, Declaration]]
    """Function name and declaration for each method."""
    allow: bytes
    """Value of ``Allow``."""

    def endpoint(self, method: bytes) -> tuple[str, Declaration]:
        """Return the name and the declaration of the function that serves a method. Raises Problem (405)."""
        endpoint = self.endpoints.get(method)
        if endpoint is None:
            raise Problem(
                405,
                "method_not_allowed",
                "Method not allowed",
                f"{self.template} supports {self.allow.decode('ascii')}.",
                header_lines=b"Allow: %b\r\n" % self.allow,
            )
        return endpoint


class RouteTable:
    """All routes of a Klein app."""

    def __init__(self, klein: Klein) -> None:
        endpoints: dict[str, dict[bytes, tuple[str, Declaration]]] = {}
        for rule in klein.url_map.iter_rules():
            for method in rule.methods or ():
                declared = _declarations.get(("GET" if method == "HEAD" else method, rule.rule))
                endpoint = rule.endpoint, declared or Declaration(method, rule.rule)
                endpoints.setdefault(rule.rule, {})[method.encode("ascii")] = endpoint
        self.routes = [
            Route(template, methods, b", ".join(sorted(methods))) for template, methods in sorted(endpoints.items())
        ]
        self._exact = {
            route.template.encode("ascii"): route for route in self.routes if not route.template.endswith("}")
        }
        self._prefixes = tuple(
            (route.template.partition("{")[0].encode("ascii"), route)
            for route in self.routes
            if route.template.endswith("}")
        )

    def find(self, path: bytes) -> tuple[Route, bytes]:
        """Return the route of a path, and the raw rest of the path if its template ends in ``/{name}``. Raises Problem (404)."""
        for prefix, route in self._prefixes:
            if path.startswith(prefix):
                return route, path[len(prefix) :]
        if path not in self._exact:
            raise unknown_path()
        return self._exact[path], b""


def unknown_path() -> Problem:
    """Return a 404 for a path without a route."""
    return Problem(404, "unknown_path", "Unknown path", "Nothing is served here.")
