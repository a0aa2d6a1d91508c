"""The error that is raised when a node cannot start."""

from __future__ import annotations


class StartError(Exception):
    """A node cannot start.

    The message is one line for the operator. If possible, it names the config key and the expected
    value.
    """
