"""The content of the shipped Dockerfile and compose.yml."""

from __future__ import annotations

import json
import re
import shlex
from configparser import ConfigParser
from itertools import pairwise
from typing import Any

import pytest
import yaml
from attrs import frozen
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from minicloud.config import load_settings
from minicloud.node.upkeep import HANDOVER_TIMEOUT_S
from minicloud.service import health
from minicloud.service.credentials import DEMO_SECRET
from minicloud.service.node_service import REQUEST_GRACE_S
from tests.shipped.containers import image
from tests.shipped.containers.engine import HEALTH
from tests.shipped.containers.nodes import PORTS
from tests.shipped.containers.walkthrough import guide_blocks
from tests.support import document
from tests.support.processes import TOP

DOCKERFILE = (TOP / "Dockerfile").read_text(encoding="utf-8")
COMPOSE = yaml.safe_load((TOP / "compose.yml").read_text(encoding="utf-8"))
DATA = "/data"
SECRET = "MINICLOUD_CLUSTER_SECRET"


@frozen
class Instruction:
    """An instruction of a Dockerfile."""

    name: str
    arguments: str


def instructions() -> list[Instruction]:
    """Return the instructions of the last stage, which makes the image."""
    text = re.sub(r"^\s*#.*\n", "", DOCKERFILE, flags=re.MULTILINE).replace("\\\n", " ")
    found = [Instruction(*line.split(maxsplit=1)) for line in text.splitlines() if line.strip()]
    last = max(number for number, instruction in enumerate(found) if instruction.name == "FROM")
    return found[last:]


def all_arguments(name: str) -> list[str]:
    return [instruction.arguments for instruction in instructions() if instruction.name == name]


def arguments(name: str) -> str:
    """Return the arguments of an instruction that must occur exactly once."""
    (found,) = all_arguments(name)
    return found


def flags(text: str) -> dict[str, str]:
    return dict(re.findall(r"--([\w-]+)=(\S+)", text))


def settings(node: str) -> Any:
    """Return the settings of a node in a container."""
    return load_settings(TOP / "configs" / f"docker-{node}.yaml", {SECRET: "a secret"})


def seconds(duration: str) -> float:
    """Parse a duration such as 5s. The files have no other unit."""
    return float(duration.removesuffix("s"))


def test_the_image_pins_each_dependency_to_a_version_that_the_package_allows() -> None:
    (path,) = re.findall(r"pip .* install .*--constraint (\S+)", DOCKERFILE)
    lines = (TOP / path).read_text(encoding="utf-8").splitlines()
    pins = dict(line.split("==") for line in lines if not line.startswith("#"))
    setup = ConfigParser()
    setup.read(TOP / "setup.cfg", encoding="utf-8")
    for line in setup["options"]["install_requires"].strip().splitlines():
        requirement = Requirement(line)
        if requirement.marker is None or requirement.marker.evaluate({"sys_platform": "linux"}):
            assert pins[canonicalize_name(requirement.name)] in requirement.specifier, line


def test_the_image_has_its_own_user_who_owns_the_data() -> None:
    user, commands = arguments("USER"), " ".join(all_arguments("RUN"))
    assert user not in ("root", "0")
    assert re.search(rf"useradd --system --uid [1-9]\d* .*{user}\b", commands)
    assert f"chown {user} {DATA}" in commands
    names = [instruction.name for instruction in instructions()]
    assert names.index("USER") > names.index("RUN"), "a later RUN could not create the user"
    assert {"RUN", "COPY"}.isdisjoint(names[names.index("VOLUME") :]), "their files would be lost, or belong to root"


def test_the_image_keeps_the_data_of_every_node_in_a_volume() -> None:
    assert arguments("VOLUME") == arguments("WORKDIR") == DATA
    assert f" STATE_DIRECTORY={DATA}" in arguments("ENV"), "a config with a relative data_dir would be refused"
    assert {settings(node).data_dir.as_posix() for node in PORTS} == {DATA}


def test_the_image_writes_only_to_the_data_folder() -> None:
    variables = dict(word.split("=", 1) for line in all_arguments("ENV") for word in line.split())
    assert (variables["HOME"], variables["PYTHONDONTWRITEBYTECODE"]) == (DATA, "1")


def test_the_node_receives_signals_directly() -> None:
    command = json.loads(arguments("ENTRYPOINT"))  # Docker runs anything except JSON in a shell.
    assert command == ["twistd", "--nodaemon", "minicloud"]
    assert json.loads(arguments("CMD")) == ["--config", "/configs/docker-node1.yaml"]
    assert all_arguments("STOPSIGNAL") in ([], ["SIGTERM"])


def test_the_image_exposes_the_ports_of_the_node() -> None:
    node = settings("node1")
    assert arguments("EXPOSE").split() == [str(node.listen_addr.port), str(node.raft_addr.port)]


def test_the_health_check_of_the_image_requests_livez() -> None:
    options, _, command = arguments("HEALTHCHECK").partition(" CMD ")
    assert json.loads(command) == list(HEALTH), "tests/shipped/containers/check.py runs the same command"
    assert HEALTH[-1] == health.__name__
    assert f"http://127.0.0.1:{settings('node1').listen_addr.port}/livez" == health.DEFAULT_URL
    assert seconds(flags(options)["timeout"]) > health.TIMEOUT_S, "the command must have time to print the reason"
    assert "retries" in flags(options)


def test_the_docker_run_command_in_the_dockerfile_fits_the_image() -> None:
    (line,) = re.findall(r"^# +(docker run .*)$", DOCKERFILE, re.MULTILINE)
    words = shlex.split(line)
    options = {name: word for name, word in pairwise(words) if name.startswith("-")}
    node = settings("node1")
    assert options["--hostname"] == node.advertise_addr.host, "the node must be able to reach itself"
    assert options["-p"] == f"127.0.0.1:{PORTS['node1']}:{node.listen_addr.port}"
    assert options["-v"].partition(":")[2] == DATA
    assert options["-e"].partition("=")[0] == SECRET
    assert f"docker build -t {words[-1]} ." in DOCKERFILE
    assert words[-1] == image.IMAGE


def test_compose_up_starts_the_three_nodes() -> None:
    services = COMPOSE["services"]
    assert [name for name, service in services.items() if "profiles" not in service] == list(PORTS)


@pytest.fixture(params=PORTS)
def node(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def service(node: str) -> dict[str, Any]:
    """The section of a node in compose.yml."""
    return COMPOSE["services"][node]


def test_each_node_has_its_own_config(node: str, service: dict[str, Any]) -> None:
    assert service["command"] == ["--config", f"/configs/docker-{node}.yaml"]
    assert settings(node).node_id == node
    assert {settings(node).advertise_addr.host, settings(node).raft_addr.host} == {node}, "its name in the network"
    assert service["hostname"] == node
    assert "entrypoint" not in service


def test_each_node_can_be_built_alone_and_no_two_builds_write_one_tag() -> None:
    built = {name: service for name, service in COMPOSE["services"].items() if "build" in service}
    assert {name: service["build"] for name, service in built.items()} == {"node1": ".", "node2": ".", "node3": "."}
    assert len({service["image"] for service in built.values()}) == 3
    assert built["node1"]["image"] == image.IMAGE


def test_the_nodes_create_a_cluster_only_when_all_have_met(node: str, service: dict[str, Any]) -> None:
    expect = {"MINICLOUD_BOOTSTRAP_EXPECT": service["environment"]["MINICLOUD_BOOTSTRAP_EXPECT"]}
    found = load_settings(TOP / "configs" / f"docker-{node}.yaml", {SECRET: "a secret", **expect})
    assert found.bootstrap_expect == len(PORTS) == len(found.join_url) + 1


def test_a_node_accepts_its_peers_at_any_address_of_its_container(node: str, service: dict[str, Any]) -> None:
    found = load_settings(TOP / "configs" / f"docker-{node}.yaml", service["environment"])
    assert found.raft_listen_addr.is_wildcard
    assert found.raft_listen_addr.port == found.raft_addr.port


def test_every_documented_start_builds_the_image_because_none_is_published() -> None:
    files = ("compose.yml", "configs/monitoring/prometheus.yml", *document.GUIDES)
    starts = re.findall(r"docker compose (?:--profile \w+ )?up\b.*", "".join(map(document.read, files)))
    assert starts
    assert [command for command in starts if "--build" not in command] == []


def test_the_application_of_the_guide_stops_before_the_nodes_and_is_built_without_them() -> None:
    (override,) = guide_blocks("yaml", "beside-demo")
    assert yaml.safe_load(override)["services"]["shop"]["depends_on"] == list(PORTS)
    (commands,) = guide_blocks("sh", "beside-demo")
    (start,) = re.findall(r"compose up .* shop", commands)
    assert "--no-deps" in start


def test_a_node_has_no_privileges(service: dict[str, Any]) -> None:
    assert service["read_only"] is True
    assert service["cap_drop"] == ["ALL"]
    assert service["security_opt"] == ["no-new-privileges:true"]
    assert {"cap_add", "devices", "ipc", "network_mode", "pid", "privileged", "tmpfs", "user"}.isdisjoint(service)


def test_a_node_is_published_on_loopback_only(node: str, service: dict[str, Any]) -> None:
    assert service["ports"] == [f"127.0.0.1:{PORTS[node]}:{settings(node).listen_addr.port}"]


def test_each_node_has_a_named_volume(node: str, service: dict[str, Any]) -> None:
    assert service["volumes"] == [f"{node}:{DATA}"]
    assert node in COMPOSE["volumes"]
    assert COMPOSE["volumes"][node] is None, "compose creates it, and down -v removes it"


def test_a_node_has_the_health_check_of_the_image(service: dict[str, Any]) -> None:
    options = flags(arguments("HEALTHCHECK"))
    assert service["healthcheck"] == {
        "test": ["CMD", *HEALTH],
        "interval": options["interval"],
        "timeout": options["timeout"],
        "start_period": options["start-period"],
        "retries": int(options["retries"]),
    }


def test_a_stopping_node_has_time_to_finish_its_requests(service: dict[str, Any]) -> None:
    assert seconds(service["stop_grace_period"]) > HANDOVER_TIMEOUT_S + REQUEST_GRACE_S
    assert "stop_signal" not in service, "the image has it"


def test_a_node_reads_secret_and_token_from_the_environment(service: dict[str, Any]) -> None:
    variables = service["environment"]
    assert set(variables) == {
        SECRET,
        "AUTH_TOKEN",
        "MINICLOUD_ALLOW_TOKEN_REMOVAL",
        "MINICLOUD_AUDIT_DIR",
        "MINICLOUD_AUDIT_MAX_BYTES",
        "MINICLOUD_AUTH_READS",
        "MINICLOUD_BOOTSTRAP_EXPECT",
        "MINICLOUD_RAFT_LISTEN_ADDR",
    }
    assert variables[SECRET] == f"${{{SECRET}:-{DEMO_SECRET}}}", "a node must recognize the public default"
    assert variables["AUTH_TOKEN"] is None, "there must be no default"
    assert variables["MINICLOUD_ALLOW_TOKEN_REMOVAL"] is None, "only the user may allow it"
    assert variables["MINICLOUD_AUTH_READS"] is None, "a default would override auth_reads in a config"
