"""The container check without a container engine: its exit status, and what it needs from the shipped files."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.shipped.containers import image, monitoring
from tests.shipped.containers.nodes import PORTS
from tests.support.processes import TOP


def run_without_engine(folder: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(Path(__file__).with_name("check.py"))]
    variables = {"PATH": str(folder), **environment}
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("required", ["", "0"])
def test_without_an_engine_it_exits_with_77_and_one_line(tmp_path: Path, required: str) -> None:
    done = run_without_engine(tmp_path, MINICLOUD_REQUIRE_CONTAINERS=required)
    assert done.returncode == 77
    (line,) = (done.stdout + done.stderr).splitlines()
    assert line.startswith("no container engine works here")
    assert "MINICLOUD_REQUIRE_CONTAINERS=1 makes that a failure" in line


@pytest.mark.thorough
def test_without_a_required_engine_it_fails(tmp_path: Path) -> None:
    done = run_without_engine(tmp_path, MINICLOUD_REQUIRE_CONTAINERS="1")
    assert done.returncode == 1
    (line,) = (done.stdout + done.stderr).splitlines()
    assert "MINICLOUD_REQUIRE_CONTAINERS is set" in line
    assert "install and start an engine" in line


def test_the_settings_in_the_shipped_files_are_found() -> None:
    assert image.base_image().startswith("python:")
    assert {"pytest", "hypothesis", "mypy"} <= set(image.packages_for_tests())
    assert monitoring.image_of("prometheus").startswith("docker.io/prom/prometheus:")
    assert monitoring.image_of("grafana").startswith("docker.io/grafana/grafana:")
    assert monitoring.targets() == [f"{node}:9001" for node in PORTS]
    text = (TOP / "configs" / "monitoring" / "alerts.yml").read_text(encoding="utf-8")
    assert len(monitoring.alerts()) == len(re.findall(r"\balert:", text)) > 0
