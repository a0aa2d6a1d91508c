"""The container check without a container engine: its exit status, and what it needs from the shipped files."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.shipped.containers import image, monitoring
from tests.shipped.containers.nodes import PORTS
from tests.support.processes import TOP


@pytest.mark.thorough
def test_without_an_engine_it_fails_with_one_line(tmp_path: Path) -> None:
    command = [sys.executable, str(Path(__file__).with_name("check.py"))]
    done = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    (line,) = (done.stdout + done.stderr).splitlines()
    assert line.startswith("no container engine works here")


def test_the_settings_in_the_shipped_files_are_found() -> None:
    assert image.base_image().startswith("python:")
    assert {"pytest", "hypothesis"} <= set(image.packages_for_tests())
    assert monitoring.image_of("prometheus").startswith("docker.io/prom/prometheus:")
    assert monitoring.image_of("grafana").startswith("docker.io/grafana/grafana:")
    assert monitoring.targets() == [f"{node}:9001" for node in PORTS]
    text = (TOP / "configs" / "monitoring" / "alerts.yml").read_text(encoding="utf-8")
    assert len(monitoring.alerts()) == len(re.findall(r"\balert:", text)) > 0
