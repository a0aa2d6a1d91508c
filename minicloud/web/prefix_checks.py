"""Applies the rule of :mod:`minicloud.common.prefixes` to a request."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

from minicloud.common.prefixes import (
    empty_prefix_problem,
    folder_of,
    is_open_ended,
    neighbour_problem,
    open_end_problem,
)
from minicloud.http.problems import Code, Problem
from minicloud.kv.ranges import KeyRange, end_of_prefix
from minicloud.kv.store import Store
from minicloud.web.options import FLAG, option

_OPTION = "raw_prefix, or --raw-prefix in cloudctl"


def raw_prefix_option(accepted: str = "a prefix such as `shop`, although it also matches `shopping/`") -> Any:
    return option(FLAG, f"Accept {accepted}.", default=False)


def empty_prefix_refusal() -> Problem:
    return Code.BAD_PARAMETER(empty_prefix_problem("raw_prefix"))


def check_neighbours(store: Store, prefix: str, *, with_deleted: bool) -> None:
    """Raise Problem (400) if the prefix matches a key outside its folder.

    With ``with_deleted``, a deleted key that still has a history counts, too.
    """
    if is_open_ended(prefix) and (problem := neighbour_problem(prefix, _probe(store, prefix, with_deleted), _OPTION)):
        raise Code.BAD_PARAMETER(problem)


def _probe(store: Store, prefix: str, with_deleted: bool) -> Iterator[str]:
    """Yield a few keys that include a neighbour if there is one, however large the folder is.

    A neighbour sorts either between the key ``prefix`` and the folder, or behind the folder.
    """
    for keys in (KeyRange(prefix, after=prefix), KeyRange(prefix, start=end_of_prefix(folder_of(prefix)) or "")):
        yield from (key for key, _ in islice(store.items(keys), 1))
        if with_deleted:
            yield from (key for key, _ in islice(store.history.items(keys), 1))


def check_end(prefix: str) -> None:
    if problem := open_end_problem(prefix, _OPTION):
        raise Code.BAD_PARAMETER(problem)
