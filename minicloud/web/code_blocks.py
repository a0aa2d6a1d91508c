"""A block of code in the docs as HTML: a caption that says what it is, and the code in colours."""

from __future__ import annotations

from html import escape

from attrs import frozen
from pygments.lexers import get_lexer_by_name
from pygments.token import Token


@frozen
class _Kind:
    caption: str
    css_class: str
    lexer: str
    """The name that Pygments has for the language."""


_KINDS = {
    "sh": _Kind("Shell", "shell", "bash"),
    "powershell": _Kind("PowerShell", "powershell", "powershell"),
    "text": _Kind("Output", "output", "text"),
    "python": _Kind("Python", "file", "python"),
    "py": _Kind("Python", "file", "python"),
    "yaml": _Kind("YAML", "file", "yaml"),
    "json": _Kind("JSON", "file", "json"),
    "hcl": _Kind("HCL", "file", "terraform"),
    "crontab": _Kind("crontab", "file", "bash"),
}
"""By the language that the Markdown names."""

_OTHER = _Kind("Text", "file", "text")

_COLOURS = {
    Token.Comment: "comment",
    Token.Keyword: "keyword",
    Token.Operator.Word: "keyword",
    Token.Name.Builtin: "name",
    Token.Name.Function: "name",
    Token.Name.Tag: "name",
    Token.Name.Variable: "name",
    Token.String: "string",
    Token.Number: "number",
}
"""The classes in ``docs.css``, by the types of Pygments' tokens. Each covers its subtypes."""


def code_block(language: str, code: str) -> str:
    """Return the HTML of a block. ``docs.js`` adds the button that copies it."""
    kind = _KINDS.get(language, _OTHER)
    lexer = get_lexer_by_name(kind.lexer, stripnl=False)
    parts = []
    for token_type, text in lexer.get_tokens(code):
        colour = next((_COLOURS[general] for general in token_type.split() if general in _COLOURS), None)
        parts.append(escape(text) if colour is None else f'<span class="{colour}">{escape(text)}</span>')
    return (
        f'<figure class="code {kind.css_class}"><figcaption>{kind.caption}</figcaption>'
        f'<pre tabindex="0"><code>{"".join(parts)}</code></pre></figure>\n'
    )
