"""The error of a node that cannot start."""

from __future__ import annotations


class StartError(Exception):
    """A node cannot start. The message is one line for the operator. If possible, it names the config key and the expected value."""
