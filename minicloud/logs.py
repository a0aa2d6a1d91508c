"""The log of a node: one line for each event, as text or as JSON.

Expected errors (of the network, the disk or the node) are logged without a traceback. Other errors include their traceback,
on the same line.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Protocol

from attrs import field, frozen
from twisted.internet.error import ConnectError, ConnectionClosed
from twisted.logger import ILogObserver, LogEvent, LogLevel, formatEvent
from twisted.python.failure import Failure
from zope.interface import implementer

from minicloud.node.errors import NodeError
from minicloud.storage.errors import StorageError
from minicloud.text import printable

EXPECTED_ERRORS = (OSError, ConnectError, ConnectionClosed, NodeError, StorageError)
"""Errors that also happen without a bug. They are logged without a traceback."""

MAX_FRAMES = 12
"""How many of a traceback's innermost frames are logged. The outer frames belong to the reactor."""

MIN_REDACTED_CHARACTERS = 6
"""Length of the shortest secret that is redacted. Redacting a shorter one could reveal it: with the secret "lead", the log would
show "[secret]er" for "leader"."""

_OWN_NAMESPACE = "minicloud"
_REDACTED = "[secret]"


class TextSink(Protocol):
    """The output for lines: a text stream, or one of Twisted's rotating log files."""

    def write(self, text: str, /) -> object:
        """Write a piece of text."""

    def flush(self) -> object:
        """Write out buffered text."""


@implementer(ILogObserver)
@frozen
class LineObserver:
    """Writes the events of one node to a stream.

    The minimum level is ``info`` for minicloud. For libraries it is ``warn``, because Twisted logs every factory start at ``info``.
    """

    stream: TextSink
    node_id: str
    as_json: bool = False
    secrets: tuple[str, ...] = field(default=(), repr=False)
    """Texts to redact. Those shorter than MIN_REDACTED_CHARACTERS are not redacted."""

    def __call__(self, event: LogEvent) -> None:
        """Write one event and flush it at once, because the process may end at any moment."""
        level = event.get("log_level", LogLevel.info)
        if level < _lowest_level(event):
            return
        line = self._as_json(event, level.name) if self.as_json else self._as_text(event, level.name)
        for secret in self.secrets:
            if len(secret) >= MIN_REDACTED_CHARACTERS:
                escaped = json.dumps(secret)[1:-1]
                line = line.replace(secret, _REDACTED).replace(escaped, _REDACTED)
        self.stream.write(_encodable(line, self.stream) + "\n")
        self.stream.flush()

    def dropped_line(self, count: int) -> str:
        """Return the line that stands for lines that could not be written."""
        message = f"{count} lines were dropped here, because nobody was reading the log"
        event: LogEvent = {"log_time": time.time(), "log_namespace": __name__, "log_format": message}
        return (self._as_json(event, "warn") if self.as_json else self._as_text(event, "warn")) + "\n"

    def _as_text(self, event: LogEvent, level: str) -> str:
        parts = [_timestamp(event), level.upper(), self.node_id, f"{_module(event)}:", _message(event)]
        failure = event.get("log_failure")
        if isinstance(failure, Failure) and not _is_expected(failure):
            parts.append(f"(at {' < '.join(_places(failure))})")
        return printable(" ".join(parts))

    def _as_json(self, event: LogEvent, level: str) -> str:
        record: dict[str, Any] = {
            "time": _timestamp(event),
            "level": level,
            "node_id": self.node_id,
            "logger": _module(event),
            "message": _message(event),
        }
        failure = event.get("log_failure")
        if isinstance(failure, Failure):
            record["error"] = failure.type.__name__ if failure.type is not None else "unknown"
            if not _is_expected(failure):
                record["traceback"] = _places(failure)
        return json.dumps(_plain_fields(event) | record)


def _lowest_level(event: LogEvent) -> Any:
    namespace = str(event.get("log_namespace", ""))
    return LogLevel.info if namespace.partition(".")[0] == _OWN_NAMESPACE else LogLevel.warn


def _timestamp(event: LogEvent) -> str:
    moment = datetime.fromtimestamp(event.get("log_time", 0.0), tz=UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _module(event: LogEvent) -> str:
    """Return the module that logged the event: its namespace without the name of a class."""
    namespace = str(event.get("log_namespace", "unknown"))
    module, _, last = namespace.rpartition(".")
    return module if module and last[:1].isupper() else namespace


def _message(event: LogEvent) -> str:
    message = formatEvent(event)
    failure = event.get("log_failure")
    if not isinstance(failure, Failure):
        return message
    error = f"{failure.type.__name__ if failure.type is not None else 'error'}: {failure.getErrorMessage()}"
    return f"{message.rstrip(':')}: {error}" if message else error


def _is_expected(failure: Failure) -> bool:
    return isinstance(failure.value, EXPECTED_ERRORS)


def _places(failure: Failure) -> list[str]:
    """Return the frames of a traceback as ``file:line in function``, the innermost first."""
    innermost_first = reversed(failure.frames[-MAX_FRAMES:])
    return [f"{file}:{line} in {function}" for function, file, line, *_ in innermost_first]


def _plain_fields(event: Mapping[str, Any]) -> dict[str, Any]:
    """Return the event's additional fields that have scalar values."""
    return {
        key: value
        for key, value in event.items()
        if not key.startswith("log_") and isinstance(value, str | int | float | bool | None)
    }


def _encodable(line: str, stream: TextSink) -> str:
    """Escape characters that the stream cannot encode, as on some Windows consoles."""
    encoding = getattr(stream, "encoding", None) or "utf-8"
    return line.encode(encoding, "backslashreplace").decode(encoding)
