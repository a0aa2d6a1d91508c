"""Keeps the names of minicloud 0.1 working, which later releases have renamed or replaced.

Each use of such a name issues a DeprecationWarning.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import wraps
from typing import TYPE_CHECKING, Any

from minicloud.client.errors import OLD_ERROR_NAMES, warn
from minicloud.client.results import ClusterMember, ClusterMembers
from minicloud.common.addresses import DEFAULT_SERVER
from minicloud.common.durations import DEFAULT_TIMEOUT_S

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

OLD_NAMES: dict[str, tuple[object, str]] = {
    **OLD_ERROR_NAMES,
    "DEFAULT_SERVER": (DEFAULT_SERVER, repr(DEFAULT_SERVER)),
    "DEFAULT_TIMEOUT_S": (DEFAULT_TIMEOUT_S, repr(DEFAULT_TIMEOUT_S)),
    "Member": (ClusterMember, "ClusterMember"),
    "Members": (ClusterMembers, "ClusterMembers"),
}
"""Maps each old name to the object that it refers to, and to what programs should write instead."""


def deferred_client(*arguments: Any, **options: Any) -> Any:
    """Return the client of minicloud 0.1. The arguments are those of TwistedClient."""
    warn("Client(reactor=…)", "TwistedClient, whose methods are coroutines", stacklevel=4)
    return deferred_client_type()(*arguments, **options)


def deferred_client_type() -> type:
    """Return the class of the 0.1 client, whose methods return Deferreds that are already running.

    The class is defined in a function, because the other clients must work without importing
    Twisted.
    """
    from twisted.internet.defer import Deferred

    from minicloud.client.twisted_client import TwistedClient as Current

    def started(method: Callable[..., Coroutine[Any, Any, Any]]) -> Callable[..., Deferred[Any]]:
        @wraps(method)
        def start(client: DeferredClient, /, *arguments: Any, **options: Any) -> Deferred[Any]:
            return Deferred.fromCoroutine(method(client.current, *arguments, **options))

        return start

    class DeferredClient:
        def __init__(self, *arguments: Any, **options: Any) -> None:
            self.current = Current(*arguments, **options)
            self._router = self.current._router

        __init__.__wrapped__ = Current.__init__  # type: ignore[attr-defined]  # For pydoc.
        list = started(Current.page)

        def close(self) -> Deferred[None]:
            """Close the idle connections."""
            return self.current._treq.close_idle()

        @wraps(Current.pages)
        def pages(self, *arguments: Any, **options: Any) -> Any:
            return self.current.pages(*arguments, **options)

    for name in ("put", "get", "head", "delete", "count", "members", "status", "join", "remove", "transfer"):
        setattr(DeferredClient, name, started(getattr(Current, name)))
    return DeferredClient
