"""The HTTP application of a node: it checks each request, then runs the function of its route."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Any

from twisted.python.failure import Failure
from werkzeug.exceptions import HTTPException, MethodNotAllowed, NotFound

from minicloud.http.messages import Problem, Response, Result, bad_request
from minicloud.http.sending.sender import Sender
from minicloud.http.server import Server
from minicloud.http.shared import RequestsFinished
from minicloud.node.errors import NodeError
from minicloud.web import pages
from minicloud.web.access import MEMBER_PROOF, AccessControl
from minicloud.web.cluster import backup, membership, restoring, status
from minicloud.web.events.changes import ChangeLog
from minicloud.web.events.gathering import Gatherer
from minicloud.web.events.overview import Overview
from minicloud.web.events.polling import MemberPoller
from minicloud.web.events.rates import Rates
from minicloud.web.events.stream import Events
from minicloud.web.forwarding import Forwarder
from minicloud.web.headers import CHECKED_HEADERS, check_headers
from minicloud.web.keys import importing, listing, prefixes, reads, transactions, watching, writes
from minicloud.web.node_interface import NodeInterface
from minicloud.web.openapi import Description
from minicloud.web.options import parse_options
from minicloud.web.pages import Pages, read_folder
from minicloud.web.problems import explain, removed
from minicloud.web.request import KEY_TEMPLATE, KvRequest
from minicloud.web.routes import RouteTable, app, unknown_path
from minicloud.web.services import Services
from minicloud.web.settings import MetricsPage, Operations, Resources, WebSettings, both, no_metrics
from minicloud.web.targets import decode_key
from minicloud.web.tolerance import LeaderTolerance

_MEMBER_PROOF = MEMBER_PROOF.encode("ascii")
_SLASH, _HASH = b"/#"

_ROUTE_MODULES = (
    listing,
    reads,
    writes,
    prefixes,
    transactions,
    importing,
    watching,
    membership,
    status,
    backup,
    restoring,
    pages,
)
"""Importing these modules adds their routes to the Klein app."""

_handles: Callable[[type[Exception]], Callable[[Any], object]] = app.handle_errors
"""Declares one of Klein's error handlers. Klein's types allow only results that it renders itself."""


class Site(Services):
    """The application of the HTTP server (implements Application). It is passed to each route's function."""

    app = app
    """The Klein app. Use it as ``self.app``, so that Klein passes this Site to each route's function."""
    request_type = KvRequest
    events: Events
    pages: Pages
    metrics_page: MetricsPage

    def __init__(self, *services: Any) -> None:
        super().__init__(*services)
        self.access_control = AccessControl(self.settings)
        self._klein = self.app
        self._routes = RouteTable(self._klein)
        self._execute: Callable[[str, Any], Any] = self._klein.execute_endpoint

    @cached_property
    def description(self) -> bytes:
        """Body of GET /openapi.json."""
        return Description(self._routes, self.access_control.guarded).encode()

    def begin(self, request: KvRequest) -> Response | None:
        """Check the header of a request. Return an early response, or None to go on and read the body. Raises Problem."""
        if request.target[0] != _SLASH:
            _use_origin_form(request)
        if _HASH in request.target:
            raise bad_request("A request target must not have a fragment (RFC 9112, section 3.2).")
        path, _, request.query = request.target.partition(b"?")
        headers, access_control = request.headers, self.access_control
        if headers.get(b"host") not in access_control.known_hosts:
            access_control.check_host(request)
        if (b"origin" in headers or b"sec-fetch-site" in headers) and not request.only_reads:
            access_control.check_origin(headers)
        try:
            request.endpoint, declared, prefix_length = self._routes.find(request.method, path)
        except HTTPException as error:
            raise self._handle(error, request) or error from None
        request.route, request.rest = declared.template, path[prefix_length:]
        request.is_vital = declared.is_vital
        if _MEMBER_PROOF in headers:
            request.is_from_member = access_control.is_member_proof(headers[_MEMBER_PROOF])
        access_control.check_access(declared.access, headers)
        if not CHECKED_HEADERS.isdisjoint(headers):
            check_headers(request, declared)
        if declared.template == KEY_TEMPLATE:
            request.key = decode_key(request.rest)
        request.options = declared.defaults
        if declared.options is not None and (request.query or request.options is None):
            request.options = parse_options(declared.options, request.query)  # type: ignore[arg-type]  # classes are in fact hashable
        return None if declared.begin is None else declared.begin(self, request)

    def respond(self, request: KvRequest) -> Result:
        """Let Klein run the function of the route."""
        result: Result = self._execute(request.endpoint, request)
        return result

    def explain(self, error: BaseException) -> Problem | None:
        """Return the problem for an exception, or None if the exception is unexpected."""
        problem = error if isinstance(error, Problem) else self._handle(error, None)
        if problem is not None and problem.code == "no_leader" and self.node.status().state == "Removed":
            return removed()
        return problem

    def _handle(self, error: BaseException, request: KvRequest | None) -> Problem | None:
        """Return the result of Klein's first error handler for an exception. Klein runs its handlers only under ``twisted.web``."""
        klein: Any = self._klein
        for types, handler in klein._error_handlers:
            if isinstance(error, tuple(types)):
                problem: Problem | None = klein.execute_error_handler(handler, request, Failure(error))
                return problem
        return None

    @_handles(NotFound)
    def _not_found(self, request: KvRequest, failure: Failure) -> Problem:
        return unknown_path()

    @_handles(MethodNotAllowed)
    def _method_not_allowed(self, request: KvRequest, failure: Failure) -> Problem:
        assert isinstance(failure.value, MethodNotAllowed)
        methods = sorted(failure.value.valid_methods or ())
        _, declared, _ = self._routes.find(methods[0].encode("ascii"), request.target.partition(b"?")[0])
        request.route = declared.template
        allow = ", ".join(methods)
        detail, line = f"{declared.template} supports {allow}.", f"Allow: {allow}\r\n".encode("ascii")
        return Problem(405, "method_not_allowed", "Method not allowed", detail, header_lines=line)

    @_handles(NodeError)
    def _node_error(self, request: None, failure: Failure) -> Problem | None:
        assert failure.value is not None
        return explain(failure.value)


def _use_origin_form(request: KvRequest) -> None:
    """Reduce an absolute target to path and query. A server must accept absolute targets (RFC 9112, section 3.2.2)."""
    scheme, separator, rest = request.target.partition(b"://")
    if not separator or scheme.lower() not in (b"http", b"https"):
        raise unknown_path()
    authority, slash, path = rest.partition(b"/")
    request.headers = {**request.headers, b"host": authority}
    request.target = slash + path or b"/"


def make_server(
    node: NodeInterface,
    settings: WebSettings,
    reactor: Any,
    *,
    static_folder: Path | None = None,
    metrics_page: MetricsPage = no_metrics,
    operations: Operations | None = None,
    on_requests: RequestsFinished | None = None,
    rates: Rates | None = None,
    resources: Callable[[], Resources] = Resources,
    sender: Sender | None = None,
    request_id_prefix: str | None = None,
    wall_clock: Callable[[], float] = time.time,
) -> Server:
    """Return the HTTP server of a node.

    - ``reactor`` provides the time, and connections for forwarding.
    - ``static_folder`` contains the dashboard's files.
    - ``metrics_page`` renders ``/metrics``.
    - ``operations`` and ``on_requests`` count requests for the metrics.
    - ``rates`` holds the rates that ``/events`` shows. To include applied writes, the caller must report them to ``rates.applied``.
    - ``resources`` measures the memory and the disk space that the status shows.
    - ``sender`` sends requests to other members; by default it has its own connections.
    - ``request_id_prefix`` is the prefix of generated request ids; by default it is random.
    - ``wall_clock`` returns the time shown in the Date header and in events. It is not used for durations.

    Raises OSError or ValueError if the static folder cannot be read.
    """
    rates = rates or Rates(reactor.seconds, wall_clock)
    sender = sender or Sender(reactor, authority=settings.tls_ca)
    forwarder = Forwarder(node, sender, settings, rates.forwarded)
    tolerance = LeaderTolerance(sender, settings.scheme, reactor.seconds)
    site = Site(node, settings, forwarder, tolerance, operations or Operations(), reactor, wall_clock)
    site.resources = resources
    gatherer = Gatherer(node.node_id, reactor, sender, settings.scheme, wall_clock)
    poller = MemberPoller(node, reactor, sender, settings.scheme, gatherer.gather)
    changes = ChangeLog(node, poller.certainly_responds, wall_clock)
    server = Server(
        site,
        reactor,
        request_id_prefix=request_id_prefix or secrets.token_hex(4),
        on_requests=rates.requests_finished if on_requests is None else both(on_requests, rates.requests_finished),
        max_connections=settings.max_connections,
        wall_clock=wall_clock,
    )
    overview = Overview(site, poller, gatherer, wall_clock)
    site.events = Events(overview, rates, changes, poller, gatherer, reactor, server.report_requests)
    site.pages = Pages({} if static_folder is None else read_folder(static_folder))

    def fresh_metrics(accept: str) -> tuple[str, Callable[[], bytes]]:
        server.report_requests()
        return metrics_page(accept)

    site.metrics_page = fresh_metrics
    server.on_start, server.on_stopped = site.events.start, sender.close
    server.on_stop = both(site.events.stop, site.stop)
    return server
