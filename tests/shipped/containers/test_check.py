"""The container check without a container engine: the exit status, and the parts that need none."""

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from attrs import define, field

from tests.shipped.containers import image, lifecycle, monitoring, report
from tests.shipped.containers.engine import HEALTH
from tests.shipped.containers.nodes import PORTS, Response
from tests.support.processes import TOP


def run_without_engine(folder: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(Path(__file__).with_name("check.py"))]
    variables = {"PATH": str(folder), **environment}
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("required", ["", "0"])
def test_without_an_engine_it_exits_with_77_and_one_line(tmp_path: Path, required: str) -> None:
    done = run_without_engine(tmp_path, MINICLOUD_REQUIRE_CONTAINERS=required)
    assert done.returncode == 77
    (line,) = (done.stdout + done.stderr).splitlines()
    assert line.startswith("no container engine works here")
    assert "MINICLOUD_REQUIRE_CONTAINERS=1 makes that a failure" in line


def test_without_a_required_engine_it_fails(tmp_path: Path) -> None:
    done = run_without_engine(tmp_path, MINICLOUD_REQUIRE_CONTAINERS="1")
    assert done.returncode == 1
    (line,) = (done.stdout + done.stderr).splitlines()
    assert "MINICLOUD_REQUIRE_CONTAINERS is set" in line
    assert "install and start an engine" in line


@pytest.mark.parametrize(
    "path",
    ["/usr/bin/gcc", "/usr/bin/x86_64-linux-gnu-gcc-12", "/usr/lib/gcc/x86_64-linux-gnu/12/cc1", "/usr/local/bin/g++"],
)
def test_a_compiler_is_found(path: str) -> None:
    assert image.compilers(["/usr/bin/python3", path]) == [path]


def test_other_programs_with_similar_names_are_not_compilers() -> None:
    assert (
        image.compilers(["/usr/share/gcc/python", "/usr/bin/ldd", "/usr/bin/mkdir", "/opt/x/gcc.py", "/bin/md5sum"])
        == []
    )


@pytest.mark.parametrize(
    "path",
    [
        "/opt/minicloud/lib/python3.13/site-packages/twisted/test/test_ssl.py",
        "/opt/minicloud/lib/python3.13/site-packages/pytest-9.0.0.dist-info/RECORD",
        "/opt/minicloud/lib/python3.13/site-packages/types_pyyaml-6.0.dist-info/RECORD",
        "/opt/minicloud/lib/python3.13/site-packages/pip/__init__.py",
        "/root/.cache/pip/http-v2/0/1",
        "/src/setup.cfg",
        "/tmp/minicloud-0.1.0-py3-none-any.whl",
    ],
)
def test_files_that_only_builds_or_tests_need_are_found(path: str) -> None:
    needed = "/opt/minicloud/lib/python3.13/site-packages/attrs-26.1.0.dist-info/RECORD"
    assert image.unneeded([needed, path], image.packages_for_tests()) == [path]


def test_unchanged_files_of_the_base_image_do_not_count() -> None:
    assert image.added({"/a": 1, "/b": 2}, {"/a": 1, "/b": 3, "/c": 4}) == {"/b": 3, "/c": 4}


def test_files_outside_the_python_environment_are_found() -> None:
    sizes = {"/opt/minicloud/bin/twistd": 9, "/etc/passwd": 9, "/configs": 9, "/etc/pip.conf": 0, "/usr/lib/more.so": 9}
    assert image.misplaced(sizes) == ["/usr/lib/more.so"]


def test_the_settings_in_the_shipped_files_are_found() -> None:
    assert image.base_image().startswith("python:")
    assert {"pytest", "hypothesis", "mypy"} <= set(image.packages_for_tests())
    assert monitoring.image_of("prometheus").startswith("docker.io/prom/prometheus:")
    assert monitoring.image_of("grafana").startswith("docker.io/grafana/grafana:")
    assert monitoring.targets() == [f"{node}:9001" for node in PORTS]
    text = (TOP / "configs" / "monitoring" / "alerts.yml").read_text(encoding="utf-8")
    assert len(monitoring.alerts()) == len(re.findall(r"\balert:", text)) > 0


VOLUMES = {"Volumes": {"/data": {}}}
HEALTHCHECK = {"Test": ["CMD", *HEALTH], "Interval": 5_000_000_000, "Timeout": 3_000_000_000, "Retries": 3}
OTHER = {**HEALTHCHECK, "Test": ["CMD", "true"]}
DOCKER_FORMAT = "application/vnd.docker.distribution.manifest.v2+json"
OCI_FORMAT = "application/vnd.oci.image.manifest.v1+json"


@pytest.mark.parametrize(
    ("inspected", "checked"),
    [
        ({"Config": {"Healthcheck": HEALTHCHECK, **VOLUMES}}, "the image"),
        ({"ManifestType": DOCKER_FORMAT, "Healthcheck": HEALTHCHECK, "Config": VOLUMES}, "the image"),
        ({"ManifestType": OCI_FORMAT, "Config": VOLUMES}, "the Dockerfile"),
    ],
    ids=["docker", "podman", "podman, OCI"],
)
def test_the_health_check_is_found_in_the_image_or_in_the_dockerfile(
    inspected: dict[str, Any], checked: str, capsys: pytest.CaptureFixture[str]
) -> None:
    image.check_settings(inspected)
    assert f"  ok  {checked} has the expected health check" in capsys.readouterr().out


@pytest.mark.parametrize(
    "inspected",
    [
        {"Config": VOLUMES},
        {"Config": {"Healthcheck": OTHER, **VOLUMES}},
        {"Config": {"Healthcheck": HEALTHCHECK}},
        {"Config": {"Healthcheck": HEALTHCHECK, "Volumes": None}},
        {"ManifestType": DOCKER_FORMAT, "Config": VOLUMES},
        {"ManifestType": OCI_FORMAT, "Healthcheck": OTHER, "Config": VOLUMES},
        {"ManifestType": OCI_FORMAT, "Config": {}},
    ],
)
def test_an_image_without_its_volume_or_health_check_fails(inspected: dict[str, Any]) -> None:
    with pytest.raises(report.CheckFailed):
        image.check_settings(inspected)


@pytest.mark.parametrize("changed", ["HEALTHCHECK NONE", '# HEALTHCHECK CMD ["python"]', 'HEALTHCHECK CMD ["true"]'])
def test_a_dockerfile_without_the_health_check_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, changed: str
) -> None:
    text = (TOP / "Dockerfile").read_text(encoding="utf-8")
    without = re.sub(r"^HEALTHCHECK .*\n.*$", changed, text, flags=re.MULTILINE)
    (tmp_path / "Dockerfile").write_text(without, encoding="utf-8")
    monkeypatch.setattr(image, "TOP", tmp_path)
    with pytest.raises(report.CheckFailed, match="the Dockerfile has the expected health check"):
        image.check_settings({"ManifestType": OCI_FORMAT, "Config": VOLUMES})


@define
class FakeEngine:
    """An engine that restarts its containers if ``restarts``."""

    name: str
    restarts: bool
    policy: str = "unless-stopped"
    ends: bool = True
    running: dict[str, int] = field(factory=lambda: dict.fromkeys(PORTS, 1))
    """How many times each container was started, or 0 if it does not run."""

    def containers(self) -> dict[str, str]:
        return {node: node for node in PORTS}

    def inspect(self, container: str) -> dict[str, Any]:
        starts = self.running[container]
        state = {"Running": starts > 0, "StartedAt": f"start {starts}"}
        return {"HostConfig": {"RestartPolicy": {"Name": self.policy}}, "State": state}

    def execute(self, container: str, *command: str) -> None:
        assert command == ("sh", "-c", "kill 1")
        if self.ends:
            self.running[container] = 2 if self.restarts else 0

    def run(self, *command: str) -> None:
        assert command == ("start", "node2")
        self.running["node2"] = 2


@pytest.fixture
def _healthy_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the requests to nodes, and the time that the check waits."""
    monkeypatch.setattr(lifecycle, "leader", lambda: "node1")
    monkeypatch.setattr(lifecycle, "get", lambda *_: Response(200, {}, b"before"))
    monkeypatch.setattr(lifecycle, "wait_healthy", lambda *_: None)
    monkeypatch.setattr(lifecycle, "RESTART_TIMEOUT_S", 0)
    monkeypatch.setattr(report, "_skipped", [])


@pytest.mark.usefixtures("_healthy_nodes")
@pytest.mark.parametrize("name", ["docker", "podman"])
def test_a_restarted_node_passes(name: str) -> None:
    engine: Any = FakeEngine(name, restarts=True)
    lifecycle.check_restart_policy(engine)
    assert (engine.running, report._skipped) == ({"node1": 1, "node2": 2, "node3": 1}, [])


@pytest.mark.usefixtures("_healthy_nodes")
def test_without_restarts_by_podman_the_check_is_skipped() -> None:
    engine: Any = FakeEngine("podman", restarts=False)
    lifecycle.check_restart_policy(engine)
    assert engine.running["node2"] == 2
    assert report._skipped == ["the restart of node2: skipped, podman does not restart containers on this machine"]


@pytest.mark.usefixtures("_healthy_nodes")
@pytest.mark.parametrize(
    ("engine", "fault"),
    [
        (FakeEngine("docker", restarts=False), "node2 runs again"),
        (FakeEngine("docker", restarts=True, policy="no"), "node1 has the restart policy unless-stopped"),
        (FakeEngine("podman", restarts=True, policy="no"), "node1 has the restart policy unless-stopped"),
        (FakeEngine("podman", restarts=True, ends=False), "node2 has ended"),
    ],
)
def test_a_node_that_is_not_restarted_fails(engine: Any, fault: str) -> None:
    with pytest.raises(report.CheckFailed, match=fault):
        lifecycle.check_restart_policy(engine)


@pytest.mark.parametrize(
    ("error", "unknown"),
    [
        ("Error response from daemon: manifest for prom/prometheus:v99 not found: manifest unknown", True),
        ("Error: initializing source docker://prom/prometheus:v99: reading manifest v99: manifest unknown", True),
        ("failed to resolve reference docker.io/prom/prometheus:v99: docker.io/prom/prometheus:v99: not found\n", True),
        ("pinging container registry: dial tcp: lookup a.registry on 192.0.2.1:53: no such host", False),
        ("toomanyrequests: You have reached your pull rate limit.", False),
    ],
)
def test_an_unknown_image_differs_from_an_unreachable_registry(error: str, unknown: bool) -> None:
    assert monitoring.is_unknown(error) is unknown


def test_the_summary_repeats_skipped_checks(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(report, "_skipped", [])
    assert report.summary(True, 69.4) == "none skipped, after 69 s"
    report.skip("monitoring", "the images are not available")
    assert capsys.readouterr().out == "  --  monitoring: skipped, the images are not available\n"
    assert report.summary(True, 69.4).splitlines() == [
        "monitoring: skipped, the images are not available",
        "1 skipped, after 69 s",
    ]
    assert report.summary(False, 1).splitlines()[-1] == "failed, after 1 s"
