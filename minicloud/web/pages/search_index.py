"""Builds the index in which ``static/docs-search.js`` searches: the plain text of each section."""

from __future__ import annotations

import re
import zlib
from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING

import msgspec

from minicloud.web.pages.markdown import Anchors, new_parser, plain_text, without_html
from minicloud.web.pages.static_files import CONTENT_TYPES, StaticFile, etag_of

if TYPE_CHECKING:
    from markdown_it import MarkdownIt
    from markdown_it.token import Token

# Code blocks are matched only to skip them, because a comment in them looks like a heading.
_HEADING_OR_CODE = re.compile(r"^(?P<fence>`{3,}).*?^(?P=fence)|^(?P<heading>#{1,6}) ", re.DOTALL | re.MULTILINE)

# A list item that has only links within its page. A table of contents repeats the headings, so it
# would be found next to each of them.
_CONTENTS_LINE = re.compile(r"^ *- (?:\[[^]\n]*\]\(#[^)\n]*\)[:, ]*)+\r?$", re.MULTILINE)

_GZIP_FORMAT = 16 + zlib.MAX_WBITS  # The value of ``wbits`` with which zlib writes gzip's header and trailer.


class Section(msgspec.Struct, frozen=True):
    """A heading, and the text up to the next heading."""

    url: str
    """Relative to the index, such as ``operations.md#verdicts``."""
    page: str
    """The page's title."""
    heading: str
    text: str
    names: list[str]
    """The names that the section's tables explain, such as settings and error codes."""
    is_reference: bool
    """Whether the page is for looking things up, as opposed to a guide."""


class SearchIndex:
    """A JSON list of all sections.

    Parsing and compressing the whole manual takes a third of a second. So the index is built in
    steps of one section, when a reader first searches.
    """

    def __init__(self, texts: Mapping[str, str], titles: Mapping[str, str], reference: Collection[str]) -> None:
        self.file: StaticFile | None = None  # The index, after the last step.
        # The steps that remain. All requests share them, so each step runs only once.
        self.steps = self._build(texts, titles, reference)

    def _build(self, texts: Mapping[str, str], titles: Mapping[str, str], reference: Collection[str]) -> Iterator[None]:
        parser = new_parser()
        yield
        compressor = zlib.compressobj(wbits=_GZIP_FORMAT)
        content = bytearray()
        gzipped = bytearray()

        def write(part: bytes) -> None:
            content.extend(part)
            gzipped.extend(compressor.compress(part))

        write(b"[")
        separator = b""
        for name, text in texts.items():
            for section in _sections(parser, name, titles[name], text, is_reference=name in reference):
                write(separator + msgspec.json.encode(section))
                separator = b","
                yield
        write(b"]\n")
        gzipped.extend(compressor.flush())
        self.file = StaticFile(bytes(content), CONTENT_TYPES[".json"], etag_of(bytes(content)), bytes(gzipped))


def _sections(parser: MarkdownIt, name: str, title: str, text: str, *, is_reference: bool) -> Iterator[Section]:
    """Yield the sections of a page. Each is parsed only when its turn comes."""
    anchors = Anchors()
    for source in _split_at_headings(without_html(text)):
        tokens = parser.parse(_CONTENTS_LINE.sub("", source))
        blocks = [
            plain_text(token.children or []) if token.type == "inline" else token.content
            for token in tokens
            if token.type in ("inline", "fence", "code_block")
        ]
        if tokens and tokens[0].type == "heading_open":
            heading = blocks.pop(0)
            url = f"{name}#{anchors.add(heading)}"
        else:
            heading = title
            url = name
        yield Section(
            url=url,
            page=title,
            heading=heading,
            text=" ".join(" ".join(blocks).split()),
            names=list(_names_in_tables(tokens)),
            is_reference=is_reference,
        )


def _names_in_tables(tokens: list[Token]) -> Iterator[str]:
    """Yield the first cell of each row of a table, and the code in each cell that has no prose.

    A link in a later column is left out, because its target explains that name.
    """
    for before, cell, content in zip(tokens, tokens[1:], tokens[2:], strict=False):
        if cell.type != "td_open":
            continue
        parts = content.children or []
        is_first = before.type == "tr_open"
        if not is_first and any(part.type == "link_open" for part in parts):
            continue
        if not any(part.type == "text" and part.content.strip(", ") for part in parts):
            yield from (part.content for part in parts if part.type == "code_inline")
        elif is_first:
            yield from plain_text(parts).split("; ")


def _split_at_headings(text: str) -> Iterator[str]:
    start = 0
    for found in _HEADING_OR_CODE.finditer(text):
        if found["heading"] and found.start() > start:
            yield text[start : found.start()]
            start = found.start()
    yield text[start:]
