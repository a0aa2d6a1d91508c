"""Adds the right names to Python's errors for a guessed method or keyword, such as ``kv.set``."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable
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
    """Decorate a method, so that the error for an unknown keyword names the right ones.

    A coroutine method stays one, so that mocks recognize it. It raises the error when it is
    awaited.
    """
    signature = inspect.signature(method)
    names = [f"*{name}" if each.kind is each.VAR_POSITIONAL else name for name, each in signature.parameters.items()]
    known = frozenset(names)

    def check(keywords: Iterable[str]) -> None:
        for name in keywords:
            if name not in known:
                problem = f"{method.__qualname__}() got an unexpected keyword argument {name!r}"
                raise TypeError(f"{problem}. It takes {', '.join(names[1:])}")

    def call(*arguments: Any, **options: Any) -> Any:
        try:
            check(tuple(options))
            return method(*arguments, **options)
        finally:
            del arguments, options  # An error report shows a frame's variables, even a token.

    async def call_and_await(*arguments: Any, **options: Any) -> Any:
        try:
            check(tuple(options))
            return await method(*arguments, **options)
        finally:
            del arguments, options

    checked = functools.wraps(method)(call_and_await if inspect.iscoroutinefunction(method) else call)
    vars(checked)["__signature__"] = signature  # ``getfullargspec`` ignores ``__wrapped__``.
    return cast(_Method, checked)
