"""Adds the right names to Python's errors for a guessed method or keyword, such as ``kv.set``."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar, cast

EVERYDAY_METHODS = (
    "put",
    "get",
    "get_text",
    "delete",
    "list",
    "add (for counters)",
    "txn",
    "watch",
    "mirror",
    "settings",
    "lock (also for leader election)",
    "lease",
)

_Method = TypeVar("_Method", bound=Callable[..., Any])


class NamesItsMethods:
    """A base class of the clients. The error for an unknown method names the everyday ones."""

    if not TYPE_CHECKING:  # Type checkers would accept any name, even a misspelt one.

        def __getattr__(self, name: str) -> Any:
            if fallback := getattr(super(), "__getattr__", None):  # from another base of a subclass
                return fallback(name)
            if name.startswith("_") or hasattr(type(self), name):
                # Python has discarded the original error, which may come from inside a property
                # of a subclass. Repeat the lookup to raise that error.
                return object.__getattribute__(self, name)
            problem = f"{type(self).__name__!r} object has no attribute {name!r}"
            raise AttributeError(f"{problem}. The everyday methods are {', '.join(EVERYDAY_METHODS)}")


def names_its_keywords(method: _Method) -> _Method:
    """Let the error for an unknown keyword name the right ones.

    Do not decorate a coroutine method: a plain wrapper would hide from mocks that the method is
    one, and an asynchronous wrapper would delay the error until the call is awaited.
    """
    signature = inspect.signature(method)
    names = [f"*{name}" if each.kind is each.VAR_POSITIONAL else name for name, each in signature.parameters.items()]
    known = frozenset(names)

    @functools.wraps(method)
    def checked(*arguments: Any, **options: Any) -> Any:
        try:
            for name in options:
                if name not in known:
                    problem = f"{method.__qualname__}() got an unexpected keyword argument {name!r}"
                    raise TypeError(f"{problem}. It takes {', '.join(names[1:])}")
            return method(*arguments, **options)
        finally:
            del arguments, options  # An error report shows a frame's variables, even a token.

    vars(checked)["__signature__"] = signature  # ``getfullargspec`` ignores ``__wrapped__``.
    checked.__annotations__ = method.__annotations__  # From Python 3.14 on, ``wraps`` misses assigned ones.
    return cast(_Method, checked)
