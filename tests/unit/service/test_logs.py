"""The format of a node's log."""

import io
import json
import os

import pytest
from twisted.internet.error import ConnectionRefusedError
from twisted.logger import Logger, LogLevel, LogPublisher
from twisted.python.failure import Failure

from minicloud.service.log_sinks import PatientLogFile
from minicloud.service.logs import LineObserver
from minicloud.storage.errors import FolderInUse


class CapturedLog:
    """Logs through a real publisher, and keeps the lines that the observer wrote."""

    def __init__(
        self, *, as_json: bool = False, secrets: tuple[str, ...] = (), namespace: str = "minicloud.node"
    ) -> None:
        self.stream = io.StringIO()
        publisher = LogPublisher(LineObserver(self.stream, "node1", as_json, secrets))
        self.log = Logger(namespace=namespace, observer=publisher)

    @property
    def lines(self) -> list[str]:
        return self.stream.getvalue().splitlines()


def raised(error: Exception) -> Failure:
    def go_wrong() -> None:
        raise error

    try:
        go_wrong()
    except Exception:
        return Failure()


def test_a_text_line_has_time_level_node_and_module() -> None:
    captured = CapturedLog()
    LineObserver(captured.stream, "node1")(
        {
            "log_time": 0.25,
            "log_level": LogLevel.info,
            "log_namespace": "minicloud.node",
            "log_format": "leads term {term}",
            "term": 7,
        }
    )
    assert captured.lines == ["1970-01-01T00:00:00.250Z INFO node1 minicloud.node: leads term 7"]


def test_the_logger_is_the_module_without_the_class() -> None:
    captured = CapturedLog(namespace="minicloud.http.server.Server")
    captured.log.info("hello")
    assert captured.lines[0].endswith("INFO node1 minicloud.http.server: hello")


def test_a_json_line_also_has_the_fields_of_the_message() -> None:
    captured = CapturedLog(as_json=True)
    captured.log.warn("leads term {term}", term=7, other=object())
    record = json.loads(captured.lines[0])
    assert record.pop("time").endswith("Z")
    assert record == {
        "level": "warn",
        "node_id": "node1",
        "logger": "minicloud.node",
        "message": "leads term 7",
        "term": 7,
    }


@pytest.mark.parametrize("as_json", [False, True])
def test_an_unexpected_error_is_logged_on_one_line_with_its_traceback(as_json: bool) -> None:
    captured = CapturedLog(as_json=as_json)
    captured.log.failure("could not do it", failure=raised(ValueError("bad\nthing")))
    assert len(captured.lines) == 1
    assert "could not do it: ValueError: bad\\nthing" in captured.lines[0]
    assert "in go_wrong" in captured.lines[0]


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.parametrize("error", [ConnectionRefusedError(), FolderInUse("data/node1"), OSError(5, "I/O error")])
def test_an_expected_error_is_logged_without_a_traceback(as_json: bool, error: Exception) -> None:
    captured = CapturedLog(as_json=as_json)
    captured.log.failure("could not do it", failure=raised(error))
    assert len(captured.lines) == 1
    assert "go_wrong" not in captured.lines[0]
    assert type(error).__name__ in captured.lines[0]


def test_a_failure_without_a_message_is_logged() -> None:
    captured = CapturedLog()
    LineObserver(captured.stream, "n")({"log_level": LogLevel.critical, "log_failure": raised(KeyError("x"))})
    assert "CRITICAL n unknown: KeyError: 'x' (at " in captured.lines[0]


def test_control_characters_in_a_message_are_escaped() -> None:
    captured = CapturedLog()
    captured.log.info("{key}", key="a\nb\r\x1b[2J\u2028ключ")
    assert captured.lines[0].endswith(r"a\nb\r\x1b[2J\u2028ключ")
    assert len(captured.lines) == 1


def test_libraries_only_log_warnings_and_errors() -> None:
    captured = CapturedLog(namespace="twisted.internet.protocol")
    captured.log.info("Starting factory")
    captured.log.warn("something is odd")
    assert len(captured.lines) == 1
    assert "something is odd" in captured.lines[0]


def test_another_package_with_our_prefix_counts_as_a_library() -> None:
    captured = CapturedLog(namespace="minicloudish")
    captured.log.info("hello")
    assert captured.lines == []


def test_debug_messages_are_not_logged() -> None:
    captured = CapturedLog()
    captured.log.debug("details")
    assert captured.lines == []


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.parametrize("secret", ["hush-hush", 'hush"hush\\'])
def test_secrets_in_messages_are_masked(as_json: bool, secret: str) -> None:
    captured = CapturedLog(as_json=as_json, secrets=(secret,))
    captured.log.info("token {token}", token=secret)
    assert "hush" not in captured.lines[0]
    assert "[secret]" in captured.lines[0]
    assert "hush-hush" not in repr(LineObserver(captured.stream, "n", secrets=("hush-hush",)))


def test_characters_that_the_console_cannot_show_are_escaped() -> None:
    event = {"log_namespace": "minicloud", "log_format": "ключ \N{GRINNING FACE}", "log_level": LogLevel.info}
    text, as_json = (io.TextIOWrapper(io.BytesIO(), encoding="cp1252", newline="\n") for _ in range(2))
    LineObserver(text, "n")(event)
    assert text.buffer.getvalue().decode("cp1252").endswith("\\u043a\\u043b\\u044e\\u0447 \\U0001f600\n")
    LineObserver(as_json, "n", as_json=True)(event)
    assert json.loads(as_json.buffer.getvalue())["message"] == event["log_format"]


def test_a_log_file_that_another_program_holds_loses_no_line_and_is_rotated_later(tmp_path, monkeypatch) -> None:
    def refuse(old, new):
        raise PermissionError(13, "Access is denied")

    file = PatientLogFile.fromFullPath(str(tmp_path / "node.log"), rotateLength=5)
    file.write("first\n")
    with monkeypatch.context() as patched:
        patched.setattr(os, "rename", refuse)
        file.write("second\n")
    file.write("third\n")
    file.close()
    assert (tmp_path / "node.log.1").read_text() == "first\nsecond\n"
    assert (tmp_path / "node.log").read_text() == "third\n"
