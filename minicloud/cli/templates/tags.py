"""Finds the tag that an error is about, even if its line has several."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from jinja2 import Environment
from jinja2.ext import Extension
from jinja2.lexer import Token, TokenStream

MAX_QUOTED_CHARACTERS = 120  # A rollout's record cuts a long message, which ends with the remedy.

_BEGINNINGS = ("variable_begin", "block_begin")
_ENDS = ("variable_end", "block_end")


class Tag(NamedTuple):
    line: int
    text: str


class TagNumbering(Extension):
    """Makes Jinja report the number of a tag, counted from 1, wherever it would report a line."""

    def filter_stream(self, stream: TokenStream) -> Iterator[Token]:
        number = 0
        for token in stream:
            number += token.type in _BEGINNINGS
            yield Token(number, token.type, token.value)


def tag_with_number(environment: Environment, source: str, number: int) -> Tag:
    tokens = environment.lex(source)
    line, text = 1, ""
    for _ in range(number):
        line, _kind, text = next(token for token in tokens if token[1] in _BEGINNINGS)
    for _line, kind, piece in tokens:
        text += piece
        if kind in _ENDS:
            break
    text = " ".join(text.split())
    return Tag(line, text if len(text) <= MAX_QUOTED_CHARACTERS else f"{text[:MAX_QUOTED_CHARACTERS]}...")
