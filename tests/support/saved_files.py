"""Text as editors and shells save it."""

import codecs
import re
from collections.abc import Callable
from random import Random


def powershell(text: str, code_page: str = "utf-8") -> bytes:
    """Return what ``>`` of Windows PowerShell 5.1 saves if a program prints UTF-8, and the console has this code page."""
    # Windows reads a byte that the code page lacks as the character of the same number.
    read = re.sub(
        "[\udc80-\udcff]", lambda byte: chr(ord(byte[0]) & 0xFF), text.encode().decode(code_page, "surrogateescape")
    )
    return codecs.BOM_UTF16_LE + read.replace("\n", "\r\n").encode("utf-16-le")


SAVED: dict[str, Callable[[str], bytes]] = {
    "clean": str.encode,
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "PowerShell": powershell,
    "big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "blank lines": lambda text: ("\n" + text.replace("\n", " \n\n")).encode(),
    "no final newline": lambda text: text.rstrip("\n").encode(),
}


def random_text(random: Random, alphabet: str = "ab 0#=:'\"\\${}\n\r\t\0éЖ\u2028\ufeff😀") -> str:
    return "".join(random.choices(alphabet, k=random.randint(0, 12)))
