"""Lets libyaml read a tab in a line that is blank, or has only a comment. YAML allows that tab."""

from __future__ import annotations

import re
from contextlib import suppress

import yaml

from minicloud.parsing import libyaml

_IDLE_TAB = re.compile(r"^( *+)\t(?=[ \t]*+(?:#|$))", re.MULTILINE)


def without_idle_tabs(text: str) -> str:
    """Turn each such line into a comment, unless it is a part of a value. All positions stay."""
    if "\t" not in text or (changed := _IDLE_TAB.sub(r"\1#", text)) == text:
        return text
    pieces = []
    position = 0
    with suppress(yaml.YAMLError):  # The caller's parser reports the error.
        for event in yaml.parse(changed, libyaml.CSafeLoader):
            if isinstance(event, yaml.ScalarEvent) and event.style and event.start_mark and event.end_mark:
                start, end = event.start_mark.index, event.end_mark.index
                pieces += [changed[position:start], text[start:end]]
                position = end
    return "".join(pieces) + changed[position:]
