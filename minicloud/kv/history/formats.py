"""How the formats of the log differ in what they do to the history.

All members must drop the same versions, and a replay of the log must drop them again. So each
format keeps its behaviour for ever, even where a later format does better.
"""

from __future__ import annotations

from attrs import frozen

from minicloud.kv.commands import REPEATS_FORMAT


@frozen
class Behaviour:
    drops_repeats_first: bool  # Whether a key loses its repeats before its oldest version.
    # Whether adding or removing a rule does not change how far back other prefixes can be read.
    keeps_since_apart: bool
    # Whether a key that is released at the end of its session keeps the author of its value.
    released_key_keeps_author: bool
    requeues_every_key: bool  # Whether an entry that changes several keys moves each of them in its queue.
    limits_dropped_versions: bool  # Whether ``MAX_WRITE_VERSIONS`` applies to an entry that changes several keys.


_FORMAT_6 = Behaviour(
    drops_repeats_first=False,
    keeps_since_apart=False,
    released_key_keeps_author=False,
    requeues_every_key=True,
    limits_dropped_versions=False,
)

_FROM_FORMAT_7 = Behaviour(
    drops_repeats_first=True,
    keeps_since_apart=True,
    released_key_keeps_author=True,
    requeues_every_key=False,
    limits_dropped_versions=True,
)


def behaviour_of(log_format: int) -> Behaviour:
    """A log that has never named a format has format 6."""
    return _FROM_FORMAT_7 if log_format >= REPEATS_FORMAT else _FORMAT_6
