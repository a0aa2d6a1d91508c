"""Prints the result of each check, and at the end what could not be checked."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

TIMEOUT_S = 60.0
"""How long to wait for anything. Most waits take a second, but the machine may be busy."""

_skipped: list[str] = []


class CheckFailed(Exception):
    """A check failed."""


def say(line: str) -> None:
    print(line, flush=True)


def check(claim: str, holds: object, found: object = "") -> None:
    """Print a claim that holds. Otherwise, raise CheckFailed with the claim and what was found."""
    if not holds:
        raise CheckFailed(f"{claim}{f': {found}' if found != '' else ''}")
    say(f"  ok  {claim}")


def wait_for(claim: str, look: Callable[[], Any], timeout_s: float = TIMEOUT_S) -> Any:
    """Call ``look`` until it returns a true value, and return that."""
    began = time.monotonic()
    while not (found := look()):
        if time.monotonic() - began > timeout_s:
            raise CheckFailed(f"{claim}, within {timeout_s:g} s")
        time.sleep(0.05)
    say(f"  ok  {claim} (after {time.monotonic() - began:.1f} s)")
    return found


def skip(subject: str, reason: str) -> None:
    """Print what cannot be checked here. The summary repeats it."""
    _skipped.append(f"{subject}: skipped, {reason}")
    say(f"  --  {_skipped[-1]}")


def summary(passed: bool, took_s: float) -> str:
    """Return the last lines: the skipped checks, and how many they are. ``.ci/run`` prints the last one."""
    result = f"{len(_skipped) or 'none'} skipped" if passed else "failed"
    return "\n".join([*_skipped, f"{result}, after {took_s:.0f} s"])
