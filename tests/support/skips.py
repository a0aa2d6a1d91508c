"""The option ``--no-skips``: a test that skips fails, unless its reason is the platform. So missing tools cannot make a run pass."""

from __future__ import annotations

import re
import sys

import pytest

OF_THE_MACHINE = r"^needs Windows|^this machine has no (IPv6|\[?::1)|^only root can write files for another user"
OF_OTHER_SYSTEMS = r"Windows|Wine|Linux|POSIX|pseudo-terminal|/dev/full|other systems"
ALLOWED = re.compile(OF_THE_MACHINE if sys.platform == "linux" else f"{OF_THE_MACHINE}|{OF_OTHER_SYSTEMS}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-skips", action="store_true", help="fail tests that skip for any reason but the platform")


def fail_if_skipped(report: pytest.TestReport | pytest.CollectReport, config: pytest.Config) -> None:
    if report.skipped and config.getoption("--no-skips"):
        reason = (
            report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else "expected to fail"
        )
        if not ALLOWED.search(reason):
            vars(report).pop("wasxfail", None)
            report.outcome, report.longrepr = "failed", f"must not skip: {reason}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    fail_if_skipped(report, item.config)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector: pytest.Collector):
    report = yield
    fail_if_skipped(report, collector.config)
    return report
