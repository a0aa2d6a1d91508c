"""``configs/backup.sh``, with the real ``age`` and a stand-in for ``cloudctl`` that fails on request."""

import json
import shutil
import stat
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.shipped.monitoring.prometheus import MONITORING, promtool
from tests.support.cluster import wait_for
from tests.support.plain_http import ask_once
from tests.support.ports import free_ports
from tests.support.processes import TOP

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="the script is for Linux"),
    pytest.mark.skipif(shutil.which("age") is None, reason="age is not installed"),
]

FILE = "my backups/Mon.age"
METRICS = "text files/backup.prom"
METRIC = "minicloud_backup_last_success_timestamp_seconds"
PLAIN_TEXT = b"hunter2\n"
EARLIER = b"the earlier backup"


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    """A folder with the script, a pair of keys and an earlier backup."""
    (tmp_path / "bin").mkdir()
    shutil.copy(TOP / "configs/backup.sh", tmp_path / "bin/minicloud-backup")
    keys = "age-keygen -o backup.key && age-keygen -y backup.key > backup.pub"
    subprocess.run(["sh", "-c", keys], cwd=tmp_path, capture_output=True, check=True)
    (tmp_path / FILE).parent.mkdir()
    (tmp_path / FILE).write_bytes(EARLIER)
    (tmp_path / METRICS).parent.mkdir()
    return tmp_path


def back_up(machine: Path, *further: str, ending: str = "", public_key: str = "backup.pub") -> int:
    """Run the script, and return its status. ``cloudctl`` prints a password, and then runs ``ending``."""
    cloudctl = machine / "bin/cloudctl"
    cloudctl.write_text(f"#!/bin/sh\necho hunter2\n{ending}\n")
    cloudctl.chmod(0o755)
    command = ["bash", machine / "bin/minicloud-backup", "backup-client", public_key, FILE, *further]
    return subprocess.run(command, cwd=machine, capture_output=True, check=False).returncode


def backups_in(machine: Path) -> list[bytes]:
    return [path.read_bytes() for path in (machine / FILE).parent.iterdir()]


def test_a_backup_is_private_and_only_the_key_decrypts_it(machine: Path) -> None:
    assert back_up(machine) == 0
    (encrypted,) = backups_in(machine)
    assert PLAIN_TEXT not in encrypted
    assert stat.S_IMODE((machine / FILE).stat().st_mode) == 0o600
    assert subprocess.check_output(["age", "--decrypt", "--identity", "backup.key", FILE], cwd=machine) == PLAIN_TEXT


@pytest.mark.parametrize("ending", ["exit 5", "kill -KILL $$", "kill -TERM $PPID"])
def test_a_backup_that_fails_halfway_leaves_only_the_earlier_file(machine: Path, ending: str) -> None:
    assert back_up(machine, ending=ending) != 0
    assert backups_in(machine) == [EARLIER]


def test_a_missing_public_key_leaves_only_the_earlier_file(machine: Path) -> None:
    assert back_up(machine, public_key="missing.pub") != 0
    assert backups_in(machine) == [EARLIER]


def test_a_killed_script_keeps_the_earlier_file_and_leaves_no_plain_text(machine: Path) -> None:
    assert back_up(machine, ending="kill -KILL $PPID") != 0
    assert (machine / FILE).read_bytes() == EARLIER
    assert not any(PLAIN_TEXT in content for content in backups_in(machine))


def time_in(metrics: str) -> float:
    (line,) = (line for line in metrics.splitlines() if line.startswith(METRIC))
    return float(line.split()[1])


def test_the_time_replaces_the_metrics_file_in_one_step_and_everybody_may_read_it(machine: Path) -> None:
    metrics = machine / METRICS
    metrics.write_text(f"{METRIC} 5\n")
    began = int(time.time())
    with metrics.open() as opened_earlier:
        assert back_up(machine, METRICS) == 0
        assert time_in(opened_earlier.read()) == 5
    assert began <= time_in(metrics.read_text()) <= time.time()
    assert stat.S_IMODE(metrics.stat().st_mode) == 0o644
    assert list(metrics.parent.iterdir()) == [metrics]


@pytest.mark.parametrize("ending", ["exit 5", "kill -KILL $PPID", "rm -r 'my backups'"])
def test_a_failed_backup_records_0_at_first_and_later_keeps_the_last_time(machine: Path, ending: str) -> None:
    metrics = machine / METRICS
    assert back_up(machine, METRICS, ending=ending) != 0
    assert time_in(metrics.read_text()) == 0
    metrics.write_text(f"{METRIC} 5\n")
    assert back_up(machine, METRICS, ending=ending) != 0
    assert time_in(metrics.read_text()) == 5


def test_a_metrics_file_that_cannot_be_written_is_an_error_but_costs_no_backup(machine: Path) -> None:
    assert back_up(machine, "missing/backup.prom") == 1
    (encrypted,) = backups_in(machine)
    assert encrypted.startswith(b"age-encryption.org/")


@pytest.mark.thorough
@pytest.mark.skipif(not shutil.which("prometheus-node-exporter"), reason="prometheus-node-exporter is not installed")
def test_node_exporter_serves_the_time(machine: Path) -> None:
    metrics = machine / METRICS
    assert back_up(machine, METRICS) == 0
    promtool("check", "metrics", stdin=metrics.read_bytes())
    (port,) = free_ports(1)
    command = [
        "prometheus-node-exporter",
        f"--web.listen-address=127.0.0.1:{port}",
        "--collector.disable-defaults",
        "--collector.textfile",
        f"--collector.textfile.directory={metrics.parent}",
    ]
    with subprocess.Popen(command) as exporter:
        try:
            served = wait_for(lambda: ask_once(port, "GET", "/metrics").body.decode(), "node_exporter responds")
        finally:
            exporter.kill()
    assert "node_textfile_scrape_error 0" in served
    assert time_in(served) == time_in(metrics.read_text())


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("samples", "silent_at", "firing_at"),
    [
        pytest.param("_x200", ["90h"], [], id="never set up"),
        pytest.param("1x47 86400x47 172800x47", ["28h", "47h", "71h"], [], id="every night"),
        pytest.param("1x95 172800x47", ["26h", "48h"], ["28h", "47h"], id="one night fails"),
        pytest.param("1 stale", ["26h"], ["28h", "6d"], id="the machine dies"),
        pytest.param("_x96 0x20", ["47h"], ["50h"], id="has never worked"),
        pytest.param("_x96 0 0 176400x20", ["48h", "48h30m", "49h", "50h"], [], id="a slow first backup"),
    ],
)
def test_the_alert_fires_while_the_backup_is_stale(
    tmp_path: Path, samples: str, silent_at: list[str], firing_at: list[str]
) -> None:
    """There is a sample every half hour. In promtool's notation, ``_`` is a missing one."""
    query = 'count(ALERTS{alertname="MinicloudBackupStale", alertstate="firing"})'
    checks = [{"expr": query, "eval_time": at, "exp_samples": []} for at in silent_at]
    checks += [{"expr": query, "eval_time": at, "exp_samples": [{"labels": "{}", "value": 1}]} for at in firing_at]
    series = {"series": METRIC + '{job="node"}', "values": samples}
    test = {"interval": "30m", "input_series": [series], "promql_expr_test": checks}
    plan = {"rule_files": [str(MONITORING / "alerts.yml")], "evaluation_interval": "30m", "tests": [test]}
    (tmp_path / "test.yml").write_text(json.dumps(plan))
    assert "SUCCESS" in promtool("test", "rules", tmp_path / "test.yml")
