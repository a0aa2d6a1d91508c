"""The examples with which both ``cloudctl rollout`` and the dashboard are tested."""

import json

from minicloud.client import Item
from tests.support.processes import TOP


def examples(section):
    sections = json.loads((TOP / "tests/support/service_examples.json").read_text("utf-8"))
    return {each["what"]: each for each in sections[section]}


def items_in(example):
    """A value that is a string is stored as it is, and any other value as JSON."""
    for key in example["keys"]:
        text = key["value"] if isinstance(key["value"], str) else json.dumps(key["value"])
        yield Item(key["key"], text.encode(), 1, 1, 1, len(text), key["expires_in_s"])
