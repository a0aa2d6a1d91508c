"""Notices a value that has lost its double quotes between a Windows shell and this process.

Windows PowerShell 5.1 and cmd.exe put ``{"a":1}`` on the command line without escaping it. Python
then takes the quotes for delimiters, and finds ``{a:1}``. The raw command line still has the
quotes, so we need not guess from the value.
"""

from __future__ import annotations

import re
import sys

# A pipe in PowerShell 5.1 passes only ASCII, and its > writes UTF-16, which put refuses.
HOW_TO_KEEP_QUOTES = """\
To keep the quotes, pass --prompt or '@value.txt' in place of the value. In PowerShell, this writes that file:
  [IO.File]::WriteAllText("$PWD/value.txt", 'VALUE')"""

_ESCAPE = re.compile(r'\\[\\"]')
_ARGUMENT = re.compile(r'(?:"[^"]*"?|[^ \t"])+')  # Matches one argument in a command line that has no escaped quotes.


def command_line() -> str:
    """Only Windows has a raw command line. Elsewhere, return ""."""
    line = ""
    if sys.platform == "win32":
        import ctypes

        get_command_line = ctypes.WinDLL("kernel32").GetCommandLineW
        get_command_line.restype = ctypes.c_wchar_p
        line = str(get_command_line())
    return line


def has_lost_quotes(value: str) -> bool:
    """Return whether ``value`` is an argument of this process that had double quotes inside."""
    if value.startswith(("@", "--")):  # In @"my file" and --note="my note", the quotes are delimiters.
        return False
    # An escaped quote arrives whole. A backslash stands in for it, so that the quotes around it
    # stay apart.
    arguments = _ARGUMENT.findall(_ESCAPE.sub(r"\\", command_line()))
    return any(_has_inner_quotes(raw) and _without_quoting(raw) == _without_quoting(value) for raw in arguments)


def _has_inner_quotes(raw: str) -> bool:
    """Return whether a raw argument has quotes that neither enclose it nor mean a literal quote.

    Three quotes in a row stand for one. So do two, if the argument is enclosed in quotes.
    """
    if raw.startswith('"') and raw.endswith('"'):
        return '"' in re.sub('"{2,}', "", raw[1:-1])
    return '"' in raw.replace('"""', "")


def _without_quoting(text: str) -> str:
    return text.replace('"', "").replace("\\", "")
