"""Notices that a ``with`` statement has ended, even if its ``__exit__`` has not run.

Python runs a pending signal handler when a function begins, before any ``try`` in that function.
If the handler raises, as the time limits of Celery and RQ do, no line of ``__exit__`` runs.

But a ``with`` statement looks up ``__exit__`` just before it calls ``__enter__``, and keeps the
result until the statement ends. So a weak reference to that result tells when the statement ends.
Other code may look up ``__exit__`` too, and drop the result while the lock is still in use. So only
the lookup of a ``with`` statement counts.
"""

from __future__ import annotations

import dis
import inspect
import threading
import weakref
from collections.abc import Callable
from functools import partial
from types import FrameType, MethodType
from typing import Any, TypeVar, cast

_Method = TypeVar("_Method", bound=Callable[..., None])

# The bytecode with which a ``with`` statement looks up ``__exit__``. The first is for Python up to
# 3.13, and the second for 3.14 and later. If a later Python has another, no statement is tracked,
# and no lock is released early.
_WITH_INSTRUCTIONS = ("BEFORE_WITH", "LOAD_SPECIAL")


def _is_called_by_with(frame: FrameType | None) -> bool:
    if frame is None or (caller := frame.f_back) is None:
        return False
    return dis.opname[caller.f_code.co_code[caller.f_lasti]] in _WITH_INSTRUCTIONS


class _LastLookup(threading.local):
    bound_exit: weakref.ref[partial[None]] | None = None


_last_lookup = _LastLookup()


class _TrackedExit:
    def __init__(self, method: Callable[..., None]) -> None:
        self._method = method

    def __get__(self, manager: object, owner: type | None = None) -> Any:
        if manager is None:
            return self._method
        if not _is_called_by_with(inspect.currentframe()):
            return MethodType(self._method, manager)
        # Python would free an ordinary bound method as soon as the call begins.
        bound_exit = partial(self._method, manager)
        _last_lookup.bound_exit = weakref.ref(bound_exit)
        return bound_exit


def tracked_exit(method: _Method) -> _Method:
    """Decorate the ``__exit__`` of a class that uses ``track_statement``."""
    return cast(_Method, _TrackedExit(method))


def track_statement(manager: object) -> Callable[[], bool]:
    """Return a function that tells whether the ``with`` that is entering ``manager`` has ended.

    Call this first in ``__enter__``. If the program has called ``__enter__`` itself, or through an
    ``ExitStack``, there is no such statement, and the function always returns False.
    """
    reference = _last_lookup.bound_exit
    _last_lookup.bound_exit = None
    if reference is not None and (bound_exit := reference()) and bound_exit.args[0] is manager:
        return lambda: reference() is None
    return lambda: False
