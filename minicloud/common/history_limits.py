"""Finds the history rule that applies to a key, and the limits of a rule that is being set."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, TypeVar

# The limits of a new cluster's rule.
DEFAULT_VERSIONS = 10
DEFAULT_AGE_S = 30 * 24 * 3600


class Rule(Protocol):
    """How many earlier versions the keys with a prefix keep, and for how long."""

    @property
    def prefix(self) -> str: ...

    @property
    def versions(self) -> int:
        """How many earlier versions each key keeps."""

    @property
    def age_s(self) -> float:
        """How long a version is kept after it was replaced."""


_Rule = TypeVar("_Rule", bound=Rule)


def rule_for(rules: Iterable[_Rule], name: str) -> _Rule | None:
    """Return the rule with the longest prefix that matches ``name``, which is a key or a prefix.

    With None, no rule matches, and no history is kept for ``name``.
    """
    matching = [rule for rule in rules if name.startswith(rule.prefix)]
    return max(matching, key=lambda rule: len(rule.prefix), default=None)


def complete_limits(rules: Iterable[Rule], prefix: str, versions: int | None, age_s: float | None) -> tuple[int, float]:
    """A limit that is None stays as it is.

    If the keys have no rule, or inherit one that keeps nothing, the default applies instead. For
    example, if ``logs/`` keeps nothing, an age for ``logs/audit/`` is meant to keep some versions.
    """
    current = rule_for(rules, prefix)
    if current is None or (current.prefix != prefix and not current.versions):
        kept_versions, kept_age_s = DEFAULT_VERSIONS, float(DEFAULT_AGE_S)
    else:
        kept_versions, kept_age_s = current.versions, current.age_s
    return kept_versions if versions is None else versions, kept_age_s if age_s is None else age_s


def is_stricter(current: Rule | None, versions: int, age_s: float) -> bool:
    """Return whether these limits may erase versions that the ``current`` rule keeps."""
    return current is not None and current.versions > 0 and (versions < current.versions or age_s < current.age_s)
