"""The tests do not depend on the environment of whoever runs them."""

import sys

import pytest

from tests.support.processes import TOP, run

pytestmark = pytest.mark.thorough

NO_PROXY_IS_SET = """
from urllib.request import getproxies_environment

def test_no_proxy_is_set():
    assert getproxies_environment() == {}
"""


def test_the_tests_ignore_a_proxy(tmp_path):
    file = tmp_path / "test_inner.py"
    file.write_text(NO_PROXY_IS_SET)
    command = [sys.executable, "-m", "pytest", "-n", "0", "-c", "pyproject.toml", "-p", "tests.conftest", str(file)]
    proxies = dict.fromkeys(("http_proxy", "HTTPS_PROXY", "ALL_PROXY"), "http://proxy.invalid")
    done = run(TOP, command, **proxies)
    assert done.returncode == 0, done.stdout + done.stderr
