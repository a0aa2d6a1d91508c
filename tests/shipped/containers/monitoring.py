"""Checks the profile "monitoring". Without its images, it only checks the files and the nodes."""

from __future__ import annotations

import base64
import http.client
import json
import re
import secrets
import subprocess
import urllib.parse
from collections.abc import Mapping
from pathlib import Path

from tests.shipped.containers.engine import PROFILE, TOP, Engine
from tests.shipped.containers.image import IMAGE
from tests.shipped.containers.nodes import PORTS, are_free
from tests.shipped.containers.report import CheckFailed, check, say, skip, wait_for
from tests.shipped.containers.walkthrough import check_guide

FILES = TOP / "configs" / "monitoring"
PROMETHEUS, GRAFANA = 9090, 3000
PULL_TIMEOUT_S = 180.0
"""Timeout for the download of an image. Grafana's has about 250 MB."""

START_TIMEOUT_S = 120.0
"""Timeout for the first start. On a small machine, Grafana needs half a minute to create its database."""

USERS = {"prometheus": "65534", "grafana": "472"}
"""The users of the two images. They must be able to read the mounted files."""

_MOUNT = re.compile(r"^ +- (\./configs/[^:]+):([^:]+):ro$", re.MULTILINE)
_READ = """
import os, sys
paths = [os.path.join(folder, name) for folder, _, names in os.walk(sys.argv[1]) for name in names]
print(sum(1 for path in paths if open(path, "rb").read()))
"""
_FETCH = "import sys, urllib.request; sys.stdout.write(urllib.request.urlopen(sys.argv[1], timeout=10).read().decode())"


def service(name: str) -> str:
    """Return the section of a service in compose.yml."""
    text = (TOP / "compose.yml").read_text(encoding="utf-8")
    return re.split(r"^(?:  \w+|\w[\w-]*):$", text.partition(f"\n  {name}:\n")[2], maxsplit=1, flags=re.MULTILINE)[0]


def image_of(name: str) -> str:
    return re.findall(r"^ +image: (\S+)$", service(name), re.MULTILINE)[0]


def targets() -> list[str]:
    """Return the nodes that Prometheus scrapes."""
    return re.findall(r'"([\w.-]+:\d+)"', (FILES / "prometheus.yml").read_text(encoding="utf-8"))


def alerts() -> list[str]:
    """Return the names of the alert rules."""
    return re.findall(r"^ *- alert: (\w+)$", (FILES / "alerts.yml").read_text(encoding="utf-8"), re.MULTILINE)


def check_files(engine: Engine, found: Mapping[str, str]) -> None:
    """Check, with the image of the nodes, that the mounted files are readable and that each target has metrics."""
    say("files and metrics for monitoring")
    for name, user in USERS.items():
        mounts = _MOUNT.findall(service(name))
        check(f"{name}: compose.yml mounts its files", mounts)
        for source, target in mounts:
            expected = sum(1 for path in (TOP / source).rglob("*") if path.is_file())
            options = ("--user", user, "-v", f"{(TOP / source).resolve()}:{target}:ro", "--network", "none")
            read = ("--entrypoint", "python", IMAGE, "-c", _READ, target)
            done = engine.attempt(engine.name, "run", "--rm", *options, *read)
            check(
                f"{name}: can read {target} as user {user}", expected and done.stdout.split() == [str(expected)], done
            )
    check(
        "Prometheus scrapes the three nodes", sorted(targets()) == sorted(f"{node}:9001" for node in PORTS), targets()
    )
    for target in targets():
        done = engine.execute(found["node1"], "python", "-c", _FETCH, f"http://{target}/metrics")
        check(f"other containers can read the metrics of {target}", "\nraft_is_leader " in done.stdout, done)


def check_profile(engine: Engine) -> None:
    """Check the profile, if this compose has profiles and the images are available."""
    say("the profile monitoring")
    if not engine.knows_profiles:
        skip(
            "monitoring and a plain compose up",
            f"this {engine.compose_name} has no profiles (podman-compose 1.1 has)",
        )
        return
    services = engine.compose("config", "--services").split()
    check("without the profile, compose only has the nodes", sorted(services) == sorted(PORTS), services)
    services = engine.compose(*PROFILE, "config", "--services").split()
    check("with it, also prometheus and grafana", sorted(services) == sorted([*PORTS, *USERS]), services)
    if all(is_available(engine, image_of(name)) for name in USERS):
        check_running(engine)
    else:
        skip("monitoring", "the images are not available")


def is_available(engine: Engine, image: str) -> bool:
    """Return whether an image is on this machine or can be downloaded. Raises CheckFailed if the registry does not know it."""
    if engine.has_image(image):
        return True
    try:
        done = engine.attempt(engine.name, "pull", image, timeout_s=PULL_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        return False
    if is_unknown(done.stderr):
        raise CheckFailed(f"compose.yml names {image}, which the registry does not know: {done.stderr.strip()[-300:]}")
    return done.returncode == 0


def is_unknown(error: str) -> bool:
    """Return whether an error means that the registry responded, but does not know the image."""
    return bool(re.search(r"manifest unknown|: not found$", error.strip()))


def check_running(engine: Engine) -> None:
    """Start all five containers, and check Prometheus and Grafana."""
    wait_for("ports 9090 and 3000 are free", lambda: are_free((PROMETHEUS, GRAFANA)), 10)
    password = secrets.token_hex(8)
    engine.set(GRAFANA_PASSWORD=password)
    check_guide(engine, "monitoring")
    found = engine.containers()
    check("compose up starts five containers", sorted(found) == sorted([*PORTS, *USERS]), sorted(found))
    check_prometheus()
    check_grafana(password)
    engine.compose(*PROFILE, "down", "-v")
    check("compose down -v removes everything", not (found := engine.resources()), found)


def ask_json(port: int, path: str, password: str = "") -> object:
    """Return the JSON from an API, or None if it does not respond with JSON. A password is for the user admin of Grafana."""
    headers = {"Authorization": f"Basic {base64.b64encode(f'admin:{password}'.encode()).decode()}"} if password else {}
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", path, headers=headers)
        return json.loads(connection.getresponse().read())
    except (OSError, http.client.HTTPException, ValueError):
        return None
    finally:
        connection.close()


def list_at(document: object, *keys: str) -> list[dict]:
    """Return a list in a JSON document, or an empty one if it is missing."""
    for key in keys:
        document = document.get(key) if isinstance(document, dict) else None
    return document if isinstance(document, list) else []


def check_prometheus() -> None:
    def up() -> bool:
        found = list_at(ask_json(PROMETHEUS, "/api/v1/targets?state=active"), "data", "activeTargets")
        return sorted(each["labels"]["instance"] for each in found if each["health"] == "up") == sorted(targets())

    def evaluated() -> bool:
        groups = list_at(ask_json(PROMETHEUS, "/api/v1/rules"), "data", "groups")
        found = [rule["name"] for group in groups for rule in group["rules"] if rule["health"] == "ok"]
        return sorted(found) == sorted(alerts())

    wait_for(f"Prometheus: {len(targets())} targets are up", up, START_TIMEOUT_S)
    wait_for(f"Prometheus: {len(alerts())} rules are evaluated without an error", evaluated, START_TIMEOUT_S)


def check_grafana(password: str) -> None:
    source = re.findall(r"^ +uid: (\S+)", _provisioned("datasources/prometheus.yml"), re.MULTILINE)[0]
    board = json.loads((FILES / "grafana" / "dashboards" / "minicloud.json").read_text(encoding="utf-8"))

    def finds_nodes() -> bool:
        query = urllib.parse.urlencode({"query": 'up{job="minicloud"} == 1'})
        response = ask_json(GRAFANA, f"/api/datasources/proxy/uid/{source}/api/v1/query?{query}")
        return len(list_at(response, "data", "result")) == len(targets())

    wait_for("Grafana responds", lambda: ask_json(GRAFANA, "/api/health"), START_TIMEOUT_S)
    found = ask_json(GRAFANA, f"/api/datasources/uid/{source}", password)
    check("Grafana: the data source is provisioned", isinstance(found, dict) and found.get("readOnly") is True, found)
    wait_for("Grafana: visitors can query Prometheus", finds_nodes, START_TIMEOUT_S)
    found = wait_for(
        "Grafana: visitors can open the dashboard",
        lambda: _dashboard(ask_json(GRAFANA, f"/api/dashboards/uid/{board['uid']}")),
        START_TIMEOUT_S,
    )
    check("Grafana: the dashboard is provisioned", found["meta"].get("provisioned") is True, found["meta"])
    shown = (len(found["dashboard"].get("panels", [])), found["dashboard"].get("title"))
    check("Grafana: the dashboard has all panels", shown == (len(board["panels"]), board["title"]), shown)
    home = _dashboard(ask_json(GRAFANA, "/api/dashboards/home"))
    check("Grafana: the dashboard is the home page", home and home["dashboard"].get("title") == board["title"], home)


def _provisioned(name: str) -> str:
    return (FILES / "grafana" / "provisioning" / Path(name)).read_text(encoding="utf-8")


def _dashboard(found: object) -> dict | None:
    return found if isinstance(found, dict) and "dashboard" in found and "meta" in found else None
