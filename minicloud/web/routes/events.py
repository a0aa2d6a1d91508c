"""``GET /events``: live information about the cluster, see :mod:`minicloud.web.events.stream`."""

from __future__ import annotations

from typing import Any

from minicloud.http.messages import Response, json_response
from minicloud.http.problems import Code
from minicloud.node.errors import NodeStopping
from minicloud.web.event_stream import EVENTS_TYPE
from minicloud.web.events.member_stats import POLLED_BY
from minicloud.web.events.stream import EventsOptions
from minicloud.web.request import KvRequest
from minicloud.web.routing import Access, route
from minicloud.web.site import Site

_POLLED_BY = POLLED_BY.lower().encode("ascii")


@route(
    "GET",
    "/events",
    Access.OPEN,
    options=EventsOptions,
    returns=(EVENTS_TYPE, dict[str, Any]),
    otherwise=(Code.STOPPING,),
)
def get_events(site: Site, request: KvRequest[EventsOptions]) -> Response:
    """Return a stream of events, or a single document with ``format=json``."""
    if site.server.is_stopping:
        raise NodeStopping  # a new stream would delay the shutdown
    options = request.options
    if options.as_json:
        return json_response(site.events.document(options, _POLLED_BY in request.headers))
    site.slots.event_streams.take(request)
    return site.events.stream()
