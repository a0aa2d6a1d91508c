"""Frees the memory of a failed request at once, without waiting for the garbage collector.

If a coroutine awaits a Deferred that fails or is cancelled, the traceback gets a frame of Twisted's
that refers to the error. That reference cycle keeps all frames of the traceback, with the request's
body and whatever was parsed from it. The garbage collector counts objects, not bytes, so it may not
run before hundreds of megabytes have piled up.
"""

from __future__ import annotations

from twisted.python.failure import Failure


def drop_traceback(failure: Failure) -> None:
    """Call this after an expected error has been handled.

    The log needs the traceback of an unexpected error.
    """
    failure.tb = None
    error = failure.value
    while error is not None:
        error.__traceback__ = None
        error = error.__context__
