"""Parses a ``.env`` file as python-dotenv does.

That library skips a line that it cannot parse, and takes a missing name from the environment. Both
are errors here.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from minicloud.parsing.env_text import Assignment, Variables, reject_wrapped_base64
from minicloud.parsing.text import BadInput

_SKIPPED = re.compile(r"(?:\s+|#.*)*+")
_ASSIGNMENT = re.compile(
    r"""
    (?: export [^\S\n]+ )?+
    (?: '(?P<quoted_name> [^']++ )' | (?!') (?P<name> [^=\#\s]++ ) )
    [^\S\n]*+ =
    (?: [^\S\n]++ (?=\#)                                    # an empty value, and a comment
      | [^\S\n]*+ (?: '(?P<single> (?: [^'\\] | \\[\s\S] )*+ )'
                    | "(?P<double> (?: [^"\\] | \\[\s\S] )*+ )"
                    | (?!['"]) (?P<unquoted> .*+ )
                  )
    )
    [^\S\n]*+ (?: \#.* )? $
    """,
    re.VERBOSE | re.MULTILINE,
)
_COMMENT = re.compile(r"\s#.*")
_SINGLE_QUOTE_ESCAPE = re.compile(r"\\([\\'])")
_DOUBLE_QUOTE_ESCAPE = re.compile(r"""\\[\\'"abfnrtv]""")
# This also matches an unfinished reference, so that its text is not searched again.
_REFERENCE = re.compile(r"\$\{(?P<name>[^}:]*+)(?::-(?P<default>[^}]*+))?(?P<end>\})?")


def assignments(text: str) -> Iterator[Assignment]:
    """Yield each assignment. Raises BadInput, whose message never contains a value."""
    variables = Variables()
    previous = ""
    position = 0
    line = 1

    def resolve(reference: re.Match[str]) -> str:
        if not reference["end"]:
            return reference[0]
        return variables.value_of(reference["name"], reference["default"], line, advice="set it above")

    while (skipped := _SKIPPED.match(text, position)) and skipped.end() < len(text):
        line += skipped[0].count("\n")
        found = _ASSIGNMENT.match(text, skipped.end())
        if found is None:
            raise BadInput("expected NAME=value, and after a closing quote at most a comment", line)
        reject_wrapped_base64(previous, found[0], line)
        name = found["name"] or found["quoted_name"]
        variables.values[name] = _REFERENCE.sub(resolve, _unquoted(found))
        yield Assignment(line, name, variables.values[name])
        previous = found[0]
        position = found.end()
        line += found[0].count("\n")


def is_valid(text: str) -> bool:
    try:
        list(assignments(text))
    except BadInput:
        return False
    return True


def _unquoted(found: re.Match[str]) -> str:
    if found["single"] is not None:
        return _SINGLE_QUOTE_ESCAPE.sub(r"\1", found["single"])
    if found["double"] is not None:
        return _DOUBLE_QUOTE_ESCAPE.sub(lambda escape: escape[0].encode().decode("unicode-escape"), found["double"])
    return _COMMENT.sub("", found["unquoted"] or "").rstrip()
