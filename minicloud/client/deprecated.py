"""What minicloud 0.1 offered, and later releases renamed or replaced. Each use gives a DeprecationWarning."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import TYPE_CHECKING, Any

from minicloud.addresses import DEFAULT_SERVER
from minicloud.client.errors import ErrorResponse, FailedAttempt, InvalidResponse, ProblemDetails
from minicloud.client.results import ClusterMember, ClusterMembers
from minicloud.durations import DEFAULT_TIMEOUT_S

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

OLD_NAMES: dict[str, tuple[object, str]] = {
    "BadAnswer": (InvalidResponse, "InvalidResponse"),
    "DEFAULT_SERVER": (DEFAULT_SERVER, repr(DEFAULT_SERVER)),
    "DEFAULT_TIMEOUT_S": (DEFAULT_TIMEOUT_S, repr(DEFAULT_TIMEOUT_S)),
    "ErrorAnswer": (ErrorResponse, "ErrorResponse"),
    "Member": (ClusterMember, "ClusterMember"),
    "Members": (ClusterMembers, "ClusterMembers"),
    "Problem": (ProblemDetails, "ProblemDetails"),
    "Setback": (FailedAttempt, "FailedAttempt"),
}
"""For each name: what it stands for, and what to write instead."""


def warn(old: str, new: str, stacklevel: int = 3) -> None:
    """Warn that the caller's caller uses an old name."""
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=stacklevel)


def old_name(module: str, name: str) -> Any:
    """Return what an old name stands for. Call this from a module's ``__getattr__``. Raises AttributeError."""
    if name not in OLD_NAMES:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    found, new = OLD_NAMES[name]
    warn(f"{module}.{name}", new, stacklevel=4)
    return found


def deferred_client(*arguments: Any, **options: Any) -> Any:
    """Return the client of minicloud 0.1. The arguments are those of TwistedClient."""
    warn("Client(reactor=…)", "TwistedClient, whose methods are coroutines", stacklevel=4)
    return deferred_client_type()(*arguments, **options)


def deferred_client_type() -> type:
    """Return the class of that client. Its methods return Deferreds, which run without being awaited.

    It is defined in a function, because the other clients must work without importing Twisted.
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

        __init__.__wrapped__ = Current.__init__  # type: ignore[attr-defined]  # For pydoc.
        list = started(Current.page)

        @wraps(Current.pages)
        def pages(self, *arguments: Any, **options: Any) -> Any:
            return self.current.pages(*arguments, **options)

    for name in ("put", "get", "head", "delete", "count", "members", "status", "join", "remove", "transfer", "close"):
        setattr(DeferredClient, name, started(getattr(Current, name)))
    return DeferredClient
