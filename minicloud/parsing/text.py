"""Decodes all text that users supply.

It accepts what editors and shells save: byte order marks, UTF-16 and any kind of line end.

It also recognizes *garbled* text. When PowerShell redirects a program's output, it may decode the
UTF-8 in the console's code page, so that ``café`` becomes ``caf├⌐``.
"""

from __future__ import annotations

import codecs
import io
import os
import re
import stat
import sys
from collections.abc import Iterator
from functools import cache
from itertools import islice
from typing import IO

PIECE_BYTES = 256 * 1024
"""How many bytes are read from a file at a time."""

MAX_TEXT_BYTES = 256 * 1024 * 1024
"""The maximum size of a text that is held in memory at once.

It applies to a single line, and to a document that cannot be read line by line.
"""

_BEGINNINGS = (
    (rb"\xef\xbb\xbf", "utf-8-sig"),
    (rb"\xff\xfe\0\0|\0\0\xfe\xff", "utf-32"),
    (rb"\xff\xfe|\xfe\xff", "utf-16"),
    (rb"[^\0]\0[^\0]\0", "utf-16-le"),
    (rb"\0[^\0]\0[^\0]", "utf-16-be"),
)
"""Patterns for the first bytes of a text that is not plain UTF-8, each with its encoding.

Such a text begins with a byte order mark, or with two ASCII characters in UTF-16.
"""
_BEGINNING_BYTES = 4

_WESTERN_CODE_PAGES = ("cp437", "cp850", "cp1252")
_CODE_PAGES = (*_WESTERN_CODE_PAGES, "cp852", "cp866", "cp857", "cp737", "cp775", "cp862", "cp1250", "cp1251")
"""The common single-byte code pages of a Windows console."""

_SAMPLE_RUNS = 20
"""How many runs of non-ASCII characters are examined in a line.

A few are enough to distinguish garbled text from real text.
"""

_WORD = re.compile(rb"(?<![A-Za-z])[A-Za-z]*+[\x80-\xff][A-Za-z\x80-\xff]*")
"""Matches a word that contains non-ASCII characters."""
_WORD_ENDS = "®™©°²³…\u2019“”«»\u2013—\xa0"
"""Symbols and punctuation that may follow a real word directly."""

_FOREIGN_TO_LATIN = re.compile(r"[A-Za-z\u0240-\u02ff\u0340-\u037f\u04c0-\u07ff]+")
"""Matches ASCII letters mixed with characters that hardly ever occur among them.

Examples are phonetic signs, Hebrew and Arabic.
"""

_ASCII_LINE_END_AS_UTF16 = re.compile(r"[\u2020-\u7e7e][\u0a0d\u0a20-\u0a7e]")
"""Matches what the end of an ASCII line looks like if it is decoded as UTF-16."""

_LEADING_BOMS = re.compile("^\ufeff+", re.MULTILINE)
"""Matches the byte order marks that concatenating files leaves at the start of a line."""

WINDOWS_PATH = re.compile(r"(?:[A-Zcd]:|\.\.?|\\\\\w[\w.-]*)\\[abefnrtvLNP]\w")
"""Matches the beginning of a Windows path whose backslashes are not doubled.

In double quotes, a parser would take parts such as ``\\t`` and ``\\n`` for escapes, and so change
the path.
"""

UNUSUAL_SPACE = r"[\xa0\u2000-\u200b\u202f\u205f\u3000]"
"""A pattern for the spaces outside ASCII, which parsers take for text."""

NO_BREAK_SPACE = r"[\xa0\u2007\u202f]"
"""A pattern for those unusual spaces that a web page puts in the place of ordinary ones."""

_STRAY_SPACE = re.compile(rf"\A{NO_BREAK_SPACE}|{NO_BREAK_SPACE}[ \t]*+(?:#|\Z)")

GARBLED = "PowerShell's > or | has changed the text, by reading UTF-8 in the console's code page"

# This error handler replaces undecodable bytes with a lone surrogate. That is invalid in UTF-8, so
# ``decode`` reports it later. The handler "replace" would hide the damage behind a valid U+FFFD.
_KEEP_INVALID = "minicloud.invalid"
codecs.register_error(_KEEP_INVALID, lambda error: ("\udcff", getattr(error, "end", 0)))


class BadInput(ValueError):
    """An error in a user's text. ``line`` counts from 1, and is 0 if no single line is at fault."""

    def __init__(self, reason: str, line: int = 0, column: int = 0) -> None:
        location = f"line {line}, column {column}: " if column else f"line {line}: "
        super().__init__(location + reason if line else reason)
        self.reason = reason
        self.line = line
        self.column = column


class UnknownEncoding(BadInput):
    """The text is neither UTF-8 nor UTF-16. It may be encoded in a Windows code page."""


class GarbledText(BadInput):
    """A line is UTF-8 that was misread in a code page, such as ``caf├⌐`` for ``café``."""


def has_stray_space(unquoted: str) -> bool:
    """Return whether a value has a no-break space at its edge, or before a ``#``."""
    return not unquoted.isascii() and _STRAY_SPACE.search(unquoted) is not None


def unusual_space_error(space: str, line: int) -> BadInput:
    """Return the error for an UNUSUAL_SPACE that stands where the syntax needs an ordinary one."""
    name = "a no-break space" if space in "\xa0\u2007\u202f" else "an unusual space"
    return BadInput(f"expected a space, found {name} (U+{ord(space):04X}), as in text from a web page", line)


def encoding_of(data: bytes) -> str:
    """Return the encoding that the first bytes of a text indicate."""
    return next((name for pattern, name in _BEGINNINGS if re.match(pattern, data)), "utf-8")


class Recoder:
    """Turns text that arrives in pieces into UTF-8.

    The result has no byte order mark, and its lines end with ``\\n``.

    Invalid input does not raise an error here, but becomes invalid UTF-8. The parser then raises
    the error, because only the parser knows the line number.
    """

    def __init__(self, encoding: str = "") -> None:
        self.encoding = encoding
        """The text's encoding. If none was given, it is empty until the first bytes arrive."""
        self._has_cr = False
        self._ends_with_cr = False
        self._beginning = b""
        """The first bytes, held back until there are enough to tell the encoding."""
        self._last_two_characters = ""
        self._decoder: codecs.IncrementalDecoder | None = None

    @property
    def is_reencoded(self) -> bool:
        """Whether the text's encoding is not plain UTF-8."""
        return self.encoding not in ("", "utf-8")

    @property
    def is_resaved(self) -> bool:
        """Whether the text read so far has carriage returns, or is not plain UTF-8.

        minicloud writes neither, so either one shows that another program has saved the text.
        """
        return self._has_cr or self.is_reencoded

    def add(self, piece: bytes, is_last: bool = False) -> bytes:
        """Convert the next piece of input, and return as much UTF-8 as is complete."""
        if not self.encoding:
            self._beginning += piece
            piece = self._beginning
            if len(piece) < _BEGINNING_BYTES and not is_last:
                return b""
            self.encoding = encoding_of(piece)
            self._beginning = b""
        if self.encoding != "utf-8":
            piece = self._to_utf8(piece, is_last)
        if not piece:
            return piece
        # A CRLF may be split between two pieces. Its CR has then become a line end already.
        completes_crlf = self._ends_with_cr and piece.startswith(b"\n")
        self._ends_with_cr = piece.endswith(b"\r")
        if b"\r" in piece:
            self._has_cr = True
            piece = piece.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
        return piece[1:] if completes_crlf else piece

    def _to_utf8(self, piece: bytes, is_last: bool) -> bytes:
        self._decoder = self._decoder or codecs.getincrementaldecoder(self.encoding)(_KEEP_INVALID)
        try:
            text = self._decoder.decode(piece, is_last)
        # This happens if the caller has specified UTF-16, but the text has no byte order mark.
        # Return invalid UTF-8, so that the parser reports an error.
        except UnicodeError:
            return b"\xff"
        self._last_two_characters = (self._last_two_characters + text[-2:])[-2:]
        if (
            is_last
            and self.encoding.startswith("utf-16")
            and _ASCII_LINE_END_AS_UTF16.fullmatch(self._last_two_characters)
        ):
            # The file is UTF-16, but somebody has appended UTF-8 to it. Add a NUL character, which
            # makes ``decode`` report that the text mixes two encodings.
            text += "\0"
        return text.encode("utf-8", "surrogatepass")


def to_utf8(data: bytes) -> bytes:
    """Convert a whole text at once, as :class:`Recoder` does piece by piece."""
    return Recoder().add(data, is_last=True)


def decode(utf8: bytes | bytearray, first_line: int = 1) -> str:
    """Decode the result of a :class:`Recoder`. Raises BadInput."""
    if (zero := utf8.find(b"\0")) >= 0:
        reason = "expected text in one encoding, found UTF-16 mixed with another, as after PowerShell's >>"
        raise BadInput(f"{reason}; write the file anew", first_line + utf8.count(b"\n", 0, zero))
    try:
        text = utf8.decode("utf-8")
    except UnicodeDecodeError as error:
        line = first_line + utf8.count(b"\n", 0, error.start)
        raise UnknownEncoding(
            "expected text in UTF-8 or UTF-16, found an invalid byte; save it as UTF-8", line
        ) from None
    return _LEADING_BOMS.sub("", text) if "\ufeff" in text else text


def is_seekable(stream: IO[bytes]) -> bool:
    """Return whether a stream can be rewound.

    On Windows, ``seekable()`` is wrongly true for a pipe.
    """
    if sys.platform == "win32" and isinstance(stream, io.BufferedReader):
        return stat.S_ISREG(os.fstat(stream.fileno()).st_mode)
    return stream.seekable()


class TextFile:
    """The lines of a file. If the file is seekable, they can be read several times."""

    def __init__(self, stream: IO[bytes], encoding: str = "") -> None:
        self._stream = stream
        self.is_seekable = is_seekable(stream)
        self._start = stream.tell() if self.is_seekable else 0
        self._encoding = encoding
        self._recoder = Recoder(encoding)
        self.lacks_last_line_end = False
        """Whether the file ends in the middle of a line. It is set when the end has been read."""
        self.is_trusted = bool(encoding)
        """Whether text that looks garbled is accepted.

        It is if the user has named the encoding, or ``backups.format.verify`` has found the
        checksum to be right.
        """
        self.undone_code_page = ""
        """If set, each line is repaired by reversing this code page's garbling.

        ``backups.format.verify`` sets it to the code page with which the checksum is right.
        """

    @property
    def is_resaved(self) -> bool:
        """Whether the text read so far has carriage returns, or is not plain UTF-8.

        Either one shows that a program other than minicloud has saved the file.
        """
        return self._recoder.is_resaved

    @property
    def may_be_garbled(self) -> bool:
        """Whether PowerShell may have written the text so far, so that its lines need checking."""
        return self.is_resaved and not self.is_trusted

    def batches(self) -> Iterator[list[bytes]]:
        """Yield lists of lines, in UTF-8 and without line ends. Raises BadInput and OSError."""
        for batch in self._unrepaired_batches():
            if self.undone_code_page:
                yield [_ungarbled(line, self.undone_code_page) or line for line in batch]
            else:
                yield batch

    def _unrepaired_batches(self) -> Iterator[list[bytes]]:
        if self.is_seekable:
            self._stream.seek(self._start)
        self._recoder = Recoder(self._encoding)
        read = getattr(self._stream, "read1", self._stream.read)  # read1 does not wait for a pipe to fill the buffer.
        line_count = 0
        unfinished_line = bytearray()
        is_at_end = False
        while not is_at_end:
            piece = read(PIECE_BYTES)
            is_at_end = not piece
            text = self._recoder.add(piece, is_last=is_at_end)
            is_at_start = line_count == 0 and not unfinished_line
            if is_at_start:
                _reject_binary(text)
            continuation, *new_lines = text.split(b"\n")
            unfinished_line += continuation
            if len(unfinished_line) > MAX_TEXT_BYTES:
                raise BadInput(f"expected a line of at most {MAX_TEXT_BYTES} bytes", line_count + 1)
            batch = []
            if new_lines:
                batch = [bytes(unfinished_line), *new_lines[:-1]]
                unfinished_line = bytearray(new_lines[-1])
            if is_at_end and unfinished_line:
                self.lacks_last_line_end = True
                batch.append(bytes(unfinished_line))
                unfinished_line.clear()
            if batch:
                line_count += len(batch)
                yield batch

    def lines(self) -> Iterator[tuple[int, bytes]]:
        """Yield each line with its number.

        Raises BadInput if a line is invalid or garbled, and OSError if reading fails.
        """
        number = 0
        for batch in self.batches():
            is_suspect = self.may_be_garbled
            for line in batch:
                number += 1
                if is_suspect:
                    reject_garbled(line, number)
                yield number, line

    def text(self) -> str:
        """Return the whole text, in which every line has a line end.

        Raises BadInput and OSError.
        """
        return decode(self._joined_lines())

    def _joined_lines(self) -> bytearray:
        """Return the text in UTF-8. Returning frees the last line, which may be the whole file."""
        whole = bytearray()
        count = 0
        for batch in self.batches():
            joined = b"\n".join(batch)
            if self.may_be_garbled and not joined.isascii():
                for number, line in enumerate(batch, count + 1):
                    reject_garbled(line, number)
            count += len(batch)
            whole += joined
            whole += b"\n"
            if len(whole) > MAX_TEXT_BYTES:
                raise BadInput(f"expected at most {MAX_TEXT_BYTES} bytes; only lines of JSON can have any size")
        return whole


def _reject_binary(beginning: bytes) -> None:
    if beginning.startswith((b"\x1f\x8b", b"PK\x03\x04", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ")):
        raise BadInput("expected text, found a compressed file; unpack it first", 1)
    if b"\0" in beginning.partition(b"\n")[0]:
        raise BadInput("expected text, found binary data", 1)


def reject_garbled(line: bytes, number: int = 0) -> None:
    """Raise GarbledText if a line looks garbled."""
    for code_page in garbling_code_pages(line):
        if not all(_is_real_word(word[0], code_page) for word in islice(_WORD.finditer(line), _SAMPLE_RUNS)):
            raise GarbledText(f"{GARBLED} (such as {code_page})", number)


def _is_real_word(word: bytes, code_page: str) -> bool:
    """Return whether a word is real text that only looks garbled.

    Examples are ``Íñigo`` and ``NESCAFÉ®``.
    """
    stem = word.decode("utf-8", "replace").rstrip(_WORD_ENDS).replace("\u2019", "")
    ascii_letters = stem.encode("ascii", "ignore")
    if not _is_spelled_like_word(stem) or len(ascii_letters) <= 1:
        return False
    # If the repair gives nonsense, such as a Hebrew sign among Latin letters, the word was right.
    repaired = _ungarbled(word, code_page).decode("utf-8")
    return _FOREIGN_TO_LATIN.fullmatch(repaired) is not None


def _is_spelled_like_word(text: str) -> bool:
    return text.isalpha() and text in (text.lower(), text.upper(), text.title())


def garbling_code_pages(line: bytes) -> list[str]:
    """Return the code pages that could have produced this line by garbling UTF-8.

    For each code page, encode the line in that code page, and check whether the bytes are valid
    UTF-8. For garbled text they are, whereas for real text they almost never are.
    """
    if line.isascii():
        return []
    sample = b" ".join(run[0] for run in islice(re.finditer(rb"[\x80-\xff]+", line), _SAMPLE_RUNS))
    # In the non-Western code pages, some real words do encode to valid UTF-8, such as the Czech
    # "věž". So try those code pages only if the line has symbols or mixed case, as garbled text
    # does.
    runs = sample.decode("utf-8", "replace").split(" ")
    candidates = _WESTERN_CODE_PAGES if all(map(_is_spelled_like_word, runs)) else _CODE_PAGES
    return [code_page for code_page in candidates if _ungarbled(sample, code_page)]


def _ungarbled(garbled: bytes, code_page: str) -> bytes:
    """Reverse the garbling by this code page, and return the original UTF-8.

    Return empty bytes if the code page cannot have produced ``garbled``.
    """
    try:
        original = codecs.charmap_encode(garbled.decode("utf-8"), "strict", _bytes_by_character(code_page))[0]
        original.decode("utf-8")  # Raises unless the result is valid UTF-8.
    except UnicodeError:
        return b""
    return original


@cache
def _bytes_by_character(code_page: str) -> dict[int, int]:
    # If a code page does not define a byte, Windows decodes it as the code point of the same
    # number.
    return {ord(bytes([byte]).decode(code_page, "ignore") or chr(byte)): byte for byte in range(256)}
