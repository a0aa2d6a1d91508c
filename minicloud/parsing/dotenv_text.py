"""Parses a ``.env`` file as python-dotenv does.

That library skips a line that it cannot parse, and takes a missing name from the environment. Both
are errors here. A name without ``=`` sets no variable there, so it gives no key.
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
    [^\S\n]*+
    (?: = [^\S\n]++ (?=\#)                                  # an empty value, and a comment
      | = [^\S\n]*+ (?: '(?P<single> (?: [^'\\] | \\[\s\S] )*+ )'
                      | "(?P<double> (?: [^"\\] | \\[\s\S] )*+ )"
                      | (?!['"]) (?P<unquoted> .*+ )
                    )
      | (?P<no_value>)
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
    variables = Variables(empty_is_set=True)
    without_value = set[str]()
    previous = ""
    position = 0
    line = 1

    def resolve(reference: re.Match[str]) -> str:
        if not reference["end"]:
            return reference[0]
        # python-dotenv ignores the default of a name that has appeared without a value.
        default = None if reference["name"] in without_value else reference["default"]
        return variables.value_of(reference["name"], default, line, advice="set it above")

    while (skipped := _SKIPPED.match(text, position)) and skipped.end() < len(text):
        line += skipped[0].count("\n")
        found = _ASSIGNMENT.match(text, skipped.end())
        if found is None:
            raise BadInput("expected NAME=value, and after a closing quote at most a comment", line)
        reject_wrapped_base64(previous, found[0], line)
        name = found["name"] or found["quoted_name"]
        if found["no_value"] is None:
            variables.values[name] = _REFERENCE.sub(resolve, _unquoted(found))
            yield Assignment(line, name, variables.values[name])
        elif name in variables.values:
            raise BadInput("this name has no =, so it cancels the value of an earlier line; remove one", line)
        else:
            without_value.add(name)
        previous = found[0]
        position = found.end()
        line += found[0].count("\n")


def has_assignments(text: str) -> bool:
    try:
        return bool(list(assignments(text)))
    except BadInput:
        return False


def _unquoted(found: re.Match[str]) -> str:
    if found["single"] is not None:
        return _SINGLE_QUOTE_ESCAPE.sub(r"\1", found["single"])
    if found["double"] is not None:
        return _DOUBLE_QUOTE_ESCAPE.sub(lambda escape: escape[0].encode().decode("unicode-escape"), found["double"])
    return _COMMENT.sub("", found["unquoted"] or "").rstrip()
