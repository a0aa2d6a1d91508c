"""The alert rules and the dashboard's expressions in a real Prometheus that scrapes three real nodes."""

import contextlib
import json
import subprocess
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.shipped.monitoring.expressions import SCRAPE_INTERVAL, queries, rules
from tests.shipped.monitoring.prometheus import MONITORING, send_requests, tool
from tests.support.cluster import Node, nodes_in, wait_for
from tests.support.plain_http import ask_once
from tests.support.ports import free_ports
from tests.support.processes import CLOUDCTL, run

pytestmark = pytest.mark.thorough


class Prometheus:
    """A Prometheus server."""

    def __init__(self, folder: Path, nodes: list[Node], **job: object) -> None:
        (self.port,) = free_ports(1)
        config = yaml.safe_load((MONITORING / "prometheus.yml").read_text())
        config["global"] = {"scrape_interval": SCRAPE_INTERVAL, "evaluation_interval": SCRAPE_INTERVAL}
        config["rule_files"] = [str(MONITORING / "alerts.yml")]
        config["scrape_configs"][0]["static_configs"][0]["targets"] = [f"127.0.0.1:{node.http_port}" for node in nodes]
        config["scrape_configs"][0] |= job
        (folder / "prometheus.yml").write_text(json.dumps(config))
        command = [
            tool("prometheus"),
            f"--config.file={folder / 'prometheus.yml'}",
            f"--storage.tsdb.path={folder / 'data'}",
        ]
        self.log = (folder / "log").open("w+")
        listen = f"--web.listen-address=127.0.0.1:{self.port}"
        self.process = subprocess.Popen([*command, listen], stdout=self.log, stderr=subprocess.STDOUT)

    def ask(self, path: str, **query: str) -> dict:
        """Return the data of an API response."""
        response = ask_once(self.port, "GET", f"/api/v1/{path}?{urllib.parse.urlencode(query)}").json()
        assert response["status"] == "success", response
        return response["data"]

    def query(self, expression: str) -> list[dict]:
        found = self.ask("query", query=expression)
        return found["result"] if found["resultType"] == "vector" else [found]

    def wait_for(self, expression: str) -> None:
        """Wait until an expression has a result."""

        def look() -> object:
            assert self.process.poll() is None, "Prometheus has ended"
            with contextlib.suppress(ValueError):  # While Prometheus starts, its responses are not JSON.
                return self.query(expression)

        wait_for(look, f"{expression} has a result", interval_s=0.2)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.log.close()


@pytest.fixture(scope="module")
def prometheus(nodes: list[Node], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    """A Prometheus server with metrics of busy nodes."""
    server = Prometheus(tmp_path_factory.mktemp("prometheus"), nodes)
    try:
        server.wait_for('sum(up{job="minicloud"}) == 3')
        send_requests(nodes)
        done = run(tmp_path_factory.getbasetemp(), CLOUDCTL, "-s", f"127.0.0.1:{nodes[0].http_port}", "transfer")
        assert done.returncode == 0, done.stderr
        server.wait_for('min(changes(raft_term{job="minicloud"}[1m])) > 0')
        server.wait_for("sum(raft_is_leader) == 1 and sum(raft_failure_tolerance and raft_is_leader == 1) == 1")
        server.wait_for('sum(rate(kv_put_operations_total{job="minicloud"}[1m])) > 0')
        server.wait_for('min(count_over_time(raft_term{job="minicloud"}[1m])) > 4')
        yield server
    finally:
        server.close()


@pytest.mark.parametrize("place", list(queries()))
def test_each_panel_has_data(place: str, prometheus: Prometheus) -> None:
    assert prometheus.query(queries()[place])


def test_each_rule_is_evaluated_and_none_fires_on_a_healthy_cluster(prometheus: Prometheus) -> None:
    found = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]
    assert len(found) == len(rules())
    assert {rule["name"]: rule.get("lastError") for rule in found if rule["health"] != "ok"} == {}
    assert [rule["name"] for rule in found if rule["state"] == "firing"] == []


def test_the_dashboard_shows_the_state_of_the_cluster(prometheus: Prometheus, nodes: list[Node]) -> None:
    values = {place: prometheus.query(expression) for place, expression in queries().items()}
    (leader,) = values["Leader: A"]
    (leading_node,) = [node for node in nodes if node.status()["is_leader"]]
    assert leader["metric"]["instance"] == f"127.0.0.1:{leading_node.http_port}"
    expected = {"Nodes up: A": 3, "May still fail: A": 1, "Alerts: A": 0, "Keys: A": 29}
    assert {place: float(values[place][0]["value"][1]) for place in expected} == expected


def test_an_alert_begins_if_prometheus_cannot_read_the_ca(nodes: list[Node], tmp_path: Path) -> None:
    with contextlib.closing(Prometheus(tmp_path, nodes, scheme="https", tls_config={"ca_file": "gone.pem"})) as server:
        server.wait_for('ALERTS{alertname="MinicloudNoTargets"}')
        assert server.query("up") == []


def test_an_alert_begins_if_a_node_has_a_trouble(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        alone = cluster.add("node1", bootstrap_expect=3, join_url=f"http://127.0.0.1:{free_ports(1)[0]}").start()
        (tmp_path / "prometheus").mkdir()
        with contextlib.closing(Prometheus(tmp_path / "prometheus", [alone])) as server:
            server.wait_for('ALERTS{alertname="MinicloudNodeTrouble", code="suspended"}')
