"""Reads ``env_examples.json``: how both ``cloudctl`` and the dashboard's paste must read an env file."""

import json
from pathlib import Path

from attrs import frozen


@frozen
class Accepted:
    text: str
    values: dict[str, str]
    differs_in_dotenv: bool = False
    """Whether python-dotenv reads other values than a shell and Compose."""


@frozen
class Refused:
    text: str
    line: int
    reason: str
    """A part of the message. No message may show a value, and each secret here contains ``plum``."""


_TABLE = json.loads(Path(__file__).with_suffix(".json").read_text(encoding="utf-8"))

ACCEPTED = [Accepted(**row) for row in _TABLE["accepted"]]
REFUSED = [Refused(**row) for row in _TABLE["refused"]]
