"""Reads back what a command has stored."""

import json


def stored(cloudctl, prefix=""):
    lines = map(json.loads, cloudctl("export", *[prefix] if prefix else []).out.splitlines())
    return {line["key"].removeprefix(prefix): line.get("value", line.get("value_base64")) for line in lines}
