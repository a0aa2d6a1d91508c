"""Generates texts for the property tests of our readers.

Unlike Hypothesis, whose examples also depend on its version and on the imported modules, a plain
seed gives the same texts in every run.
"""

import re
from collections.abc import Callable
from random import Random
from typing import TypeVar

Example = TypeVar("Example")

QUICK_EXAMPLES = 250
THOROUGH_EXAMPLES = 2000

PIECES = [
    *"\"'\\$`#=:,~{}[]!*&|>?%-./ \t\n\r\f\0\x1b\x85\xa0\u2028\u3000\ufeffanéЧ😀",
    *[": ", "\n  ", "- ", "---\n", "<<", "<<: ", "&x ", "*x", "? ", "\\\n", "//", "/*", '"""', "${X}", "C:"],
    *["!!binary ", "!!int ", "!!map ", "!!seq ", "!!str ", "!!null ", "!!merge ", "\\u", "\\ud800", "\\Uffffffff"],
    *["null", "true", "no", "007", "1e999", "-1", "0x1F", "2026-01-02", "12:30:00", "[]", "{}", "eA=="],
    *["key", "value", "flags", "ttl", "header", "kvs", "items", "revision"],
]
"""What means something in one of the formats. Random characters would seldom get past a parser."""

SAMPLES = {
    "ndjson": '{"key":"a","value":"1","ttl":"3s"}\n{"key":"b","value_base64":"eA==","flags":1,"lock":true}\n',
    "backup": '{"format":"minicloud-backup","version":1,"cluster_id":"c","revision":7,"keys":1}\n'
    '{"key":"a","value":"1"}\n{"keys":1,"sha256":"0"}\n',
    "json": '{\n  "db": {"port": 1, "hosts": ["a", null]}, // note\n  "on": true\n}\n',
    "listing": '{"items":[{"key":"a","value":"1"}],"revision":4,"next_cursor":null}\n',
    "consul": '[{"key":"a","flags":0,"value":"eA=="}]\n',
    "etcd": '{"header":{"revision":3},"kvs":[{"key":"YQ==","value":"eA==","lease":1}],"more":false}\n',
    "yaml": 'db: &x\n  port: 1\n  name: "a"\nb:\n  <<: *x\n  c: [1, {d: e}]\nf: |\n  g\nh: !!binary eA==\n',
    "yaml list": "- key: a\n  value: b\n  ttl: 3s\n- {key: c, value_base64: eA==, flags: 1}\n",
    "toml": 'a.b = "c"\n[db]\nport = 1\nat = 2026-01-02T12:30:00Z\n[[e]]\nf = [1.5, {g = true}]\n',
    "env": "A=\"x\\n\"\nexport B='y' # z\nAUTH_TOKEN=[a, b]\n",
    "properties": "a.b = c\\\n  d\n! note\ne:\\u00e9\n",
}

EXTREME_TEXTS = {
    "JSON lists": '{"a":' + "[" * 3000 + "]" * 3000 + "}",
    "JSON objects": '{"a":' * 1200 + "1" + "}" * 1200,
    "YAML lists": "a:\n" + "- " * 3000 + "b",
    "TOML lists": "a = " + "[" * 3000 + "]" * 3000,
    "TOML names": "a." * 1200 + "a = 1",
    "digits": '{"key":"a","value":"b","ttl":' + "9" * 5000 + "}",
}
"""Texts that reach the limits of Python itself, and that chance would not produce."""


def check_for_all(generate: Callable[[Random], Example], check: Callable[[Example], None], thorough: bool) -> None:
    """Check many examples. A failure shows its example."""
    random = Random(1)
    for _ in range(THOROUGH_EXAMPLES if thorough else QUICK_EXAMPLES):
        example = generate(random)
        try:
            check(example)
        except Exception as error:
            error.add_note(f"The example: {example!r}")
            raise


def short_text(random: Random) -> str:
    any_characters = [chr(random.randrange(end)) for end in (0x20, 0x80, 0x100, 0xD800)]
    return "".join(random.choices(PIECES + any_characters, k=random.randint(0, 4)))


def any_text(random: Random) -> str:
    """Return noise, or more often a sample in which a few words or signs are replaced."""
    if random.random() < 0.2:
        return short_text(random) + short_text(random)
    tokens = re.findall(r'"\w+"|\w+|\W', random.choice(list(SAMPLES.values())))
    for _ in range(random.choice((1, 1, 2, 3))):
        tokens[random.randrange(len(tokens))] = random.choice((random.choice(PIECES), short_text(random)))
    return "".join(tokens)
