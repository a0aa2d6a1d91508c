"""Random text passes through each escaping filter, and the format's own parser reads it back."""

import base64
import json
import random
import subprocess
import tomllib
from urllib.parse import parse_qs, unquote, urlsplit
from xml.etree import ElementTree

import javaproperties
import pytest
import yaml

from tests.shipped.guides.nginx import NginxProxy, program, running_nginx
from tests.support.ports import free_ports
from tests.unit.cli.templates.rendering import compiled, render, rendered_by, stored

PIECES = [
    *"\"'`\\#;${}&<>/:=!?@%+*~[],-| \t\n\raZ0",
    *"\0\x01\x0b\x0c\x1b\x1f\x7f\x85\x9f\xa0é\u2028\u2029\ufeff\ufffd\ufffe\uffff😀\U0010ffff",
    *("\\n", "\\u0041", "%41", "&amp;", "]]>", "{{ A }}", "$(id)", "true", "null", "\r\n", "  "),
]

NOT_IN_XML = "\0\x01\x0b\x0c\x1b\x1f\ufffe\uffff"


def texts(without=""):
    """Return the same texts each time. None has a character of ``without``."""
    chance = random.Random(1)
    pieces = [piece for piece in PIECES if set(piece).isdisjoint(without)]
    return ["", *pieces, *("".join(chance.choices(pieces, k=chance.randint(2, 12))) for _ in range(150))]


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize(
    ("source", "parse", "without"),
    [
        ('{"a": {{ A | tojson }}}', lambda text: json.loads(text)["a"], ""),
        ("a: {{ A | tojson }}\nb: 1\n", lambda text: yaml.safe_load(text)["a"], ""),
        ("a = {{ A | tojson }}\n", lambda text: tomllib.loads(text)["a"], ""),
        ("<a>{{ A | e }}</a>", lambda text: ElementTree.fromstring(text).text or "", NOT_IN_XML),
        ('<a b="{{ A | e }}"/>', lambda text: ElementTree.fromstring(text).get("b"), NOT_IN_XML),
        ("<a b='{{ A | e }}'/>", lambda text: ElementTree.fromstring(text).get("b"), NOT_IN_XML),
        ("db://u:{{ A | urlencode }}@h/", lambda text: unquote(urlsplit(text).password), ""),
        ("http://h/?a={{ A | urlencode }}&b=1", lambda text: parse_qs(urlsplit(text).query, True)["a"][0], ""),
        ("a={{ A | properties }}\nb=1\n", lambda text: javaproperties.loads(text.encode("ascii"))["a"], ""),
        ("a={{ A | properties | trim }}\nb=1\n", lambda text: javaproperties.loads(text)["a"], ""),
        ("{{ A | b64encode }}", lambda text: base64.b64decode(text).decode(), ""),
    ],
    ids=["JSON", "YAML", "TOML", "XML", 'XML ""', "XML ''", "password", "query", "properties", "trimmed", "base64"],
)
def test_the_parser_reads_the_same_text(source, parse, without):
    template = compiled(source)
    for text in texts(without):
        assert parse(rendered_by(template, stored({"a": text}))) == text


def numbered(values):
    return {f"all/{number:04}": value for number, value in enumerate(values)}


@pytest.mark.medium
def test_a_shell_reads_the_same_text():
    values = texts(without="\0")
    script = render(
        "printf '%s\\0'{% for a in folder('all/').values() %} {{ a | shell }}{% endfor %}", numbered(values)
    )
    printed = subprocess.run([program("sh")], input=script.encode(), capture_output=True, check=True).stdout
    assert printed.decode().split("\0")[:-1] == values


@pytest.mark.thorough
def test_nginx_reads_the_same_text(tmp_path):
    values = texts(without="$\0")
    (port,) = free_ports(1)
    source = "{% for name, a in folder('all/').items() %}location = /{{ name }} { return 200 {{ a | nginx }}; }\n{% endfor %}"
    with running_nginx(tmp_path, f"server {{ listen 127.0.0.1:{port};\n{render(source, numbered(values))}}}", port):
        served = [NginxProxy(port).ask("GET", f"/{number:04}")[1].decode() for number in range(len(values))]
    assert served == values


def test_tojson_escapes_no_printable_character_without_need():
    assert render("{{ A | tojson }}", {"a": "<>&'é😀"}) == '"<>&\'é😀"'
