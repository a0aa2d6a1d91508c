"""Builds the HTTP server of a node, with all routes."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from minicloud.http.counts import RequestCounts, RequestsFinished
from minicloud.http.sender import Sender
from minicloud.http.server import Server
from minicloud.node.node import Node
from minicloud.status import RaftStatusDocument
from minicloud.web.events.rates import Rates
from minicloud.web.request import Dialect
from minicloud.web.routes import (
    backup,
    bulk,
    events,
    leases,
    listing,
    locks,
    membership,
    pages,
    reads,
    status,
    tokens,
    transactions,
    watch,
    writes,
)
from minicloud.web.settings import DebugDocument, MetricsPage, Operations, WebSettings, both, no_metrics
from minicloud.web.site import Site
from minicloud.web.static_files import Pages, read_folder

_ROUTE_MODULES = (
    listing,
    reads,
    writes,
    transactions,
    leases,
    locks,
    bulk,
    watch,
    membership,
    tokens,
    status,
    backup,
    events,
    pages,
)
"""Importing these modules adds their routes to the Klein app."""


def make_server(
    node: Node,
    settings: WebSettings,
    reactor: Any,
    *,
    static_folder: Path | None = None,
    metrics_page: MetricsPage = no_metrics,
    operations: Operations | None = None,
    on_requests: RequestsFinished | None = None,
    rates: Rates | None = None,
    describe_process: Callable[[RaftStatusDocument], object] = lambda status: None,
    sender: Sender | None = None,
    request_id_prefix: str | None = None,
    wall_clock: Callable[[], float] = time.time,
    dialect: Callable[[Site], Dialect] | None = None,
    debug: Callable[[], DebugDocument] = DebugDocument,
) -> Server:
    """Return the HTTP server of a node.

    - ``reactor`` provides the time, and connections for forwarding.
    - ``static_folder`` contains the dashboard's files.
    - ``metrics_page`` renders ``/metrics``.
    - ``operations`` and ``on_requests`` count requests for the metrics.
    - ``rates`` holds the rates that ``/events`` shows. To include applied writes, the caller must report them to ``rates.applied``.
    - ``describe_process`` fills in what the node does not know of its status, such as memory and disk space.
    - ``sender`` sends requests to other members; by default it has its own connections.
    - ``request_id_prefix`` is the prefix of generated request ids; by default it is random.
    - ``wall_clock`` returns the time shown in the Date header and in events. It is not used for durations.
    - ``dialect`` makes a second API for the same port.
    - ``debug`` returns the document of ``/debug``.

    Raises OSError or ValueError if the static folder cannot be read.
    """
    rates = rates or Rates(reactor.seconds, wall_clock)
    sender = sender or Sender(reactor, authority=settings.tls_ca)
    counts = RequestCounts(
        rates.requests_finished if on_requests is None else both(on_requests, rates.requests_finished)
    )
    site = Site(
        node,
        settings,
        reactor,
        pages=Pages({} if static_folder is None else read_folder(static_folder)),
        metrics_page=metrics_page,
        operations=operations or Operations(),
        report_requests=counts.report,
        rates=rates,
        describe_process=describe_process,
        sender=sender,
        wall_clock=wall_clock,
    )
    site.debug = debug
    site.dialect = None if dialect is None else dialect(site)
    server = Server(
        site,
        reactor,
        request_id_prefix=request_id_prefix or secrets.token_hex(4),
        counts=counts,
        max_connections=settings.max_connections,
        wall_clock=wall_clock,
        on_start=site.events.start,
        on_stop=site.stop,
        on_stopped=sender.close,
    )
    site.server = server
    settings.secrets.on_changed = node.on_tokens_removed = partial(server.interrupt_requests, site.lost_access)
    return server
