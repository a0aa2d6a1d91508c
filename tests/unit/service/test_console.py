"""A node goes on while nobody reads its log."""

import io
import json
import os
import subprocess
import sys

import pytest

from minicloud.common.system import background_writer
from minicloud.config import load_settings
from minicloud.service.command import take_over_logging
from tests.support.processes import START_LIMIT_S, TOP, environment

LONG = "x" * 1_000_000
"""More than a pipe holds."""


def test_lines_wait_for_a_blocked_reader_and_those_beyond_the_limit_are_counted(monkeypatch):
    monkeypatch.setattr(background_writer, "MAX_WAITING_LINES", 3)
    monkeypatch.setattr("minicloud.service.command.reopen_on_signals", lambda *_: None)
    settings = load_settings(TOP / "configs" / "node1.yaml", {"MINICLOUD_LOG_FORMAT": "json"})
    reading, writing = os.pipe()
    with open(reading, encoding="utf-8") as reader, open(writing, "w", encoding="utf-8") as pipe:
        with monkeypatch.context() as patch:
            patch.setattr(sys, "stdout", pipe)
            observer = take_over_logging({"nodaemon": True}, settings, None)
        for message in (LONG, "second", "third", "dropped", "dropped"):
            observer({"log_namespace": "minicloud", "log_format": message})
        messages = [json.loads(reader.readline())["message"] for _ in range(4)]
        assert messages == [LONG, "second", "third", "2 lines were dropped here, because nobody was reading the log"]
        observer({"log_namespace": "minicloud", "log_format": "später"})
        assert json.loads(reader.readline())["message"] == "später"


@pytest.mark.thorough
def test_a_process_ends_although_its_log_is_blocked():
    script = (
        "import sys; from minicloud.common.system import background_writer; background_writer.EXIT_WAIT_S = 0.1\n"
        f"background_writer.never_blocking(sys.stdout, str).write('x' * {len(LONG)})"
    )
    with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, env=environment()) as process:
        assert process.wait(START_LIMIT_S) == 0


@pytest.mark.thorough
@pytest.mark.parametrize("end", ["sys.exit(130)", "interrupts.die()"])
def test_the_last_message_of_cloudctl_reaches_a_slow_reader(end):
    script = (
        "import sys; from minicloud.cli import interrupts; from minicloud.cli.display import output\n"
        "from minicloud.common.system import background_writer\n"
        f"background_writer.WAIT_S = 0; background_writer.EXIT_WAIT_S = {START_LIMIT_S}\n"
        f"output.never_wait_for_stderr(); output.write_message('x' * {len(LONG)}); output.write_message('last')\n"
        f"print(flush=True); {end}"
    )
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", script], env=environment(), **pipes) as process:
        process.stdout.readline()
        assert process.stderr.read().split()[-1:] == [b"last"]


def test_a_file_is_written_directly(tmp_path):
    with open(tmp_path / "log", "w") as file:
        for stream in (file, io.StringIO()):
            assert background_writer.never_blocking(stream, str) is stream
