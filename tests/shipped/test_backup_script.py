"""``configs/backup.sh``, with the real ``age`` and a stand-in for ``cloudctl`` that fails on request."""

import json
import os
import re
import shutil
import stat
import subprocess
import sys
import time
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families as parse_text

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
KEYS_METRIC = "minicloud_backup_permanent_keys"
REAL_BACKUP = TOP / "tests/releases/kept/0.15/backup.ndjson"
PLAIN_TEXT = b"hunter2\n"
A_KEY = b'"expires_in":null\n'
WITH_A_KEY = """echo '"expires_in":null'"""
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


def back_up(
    machine: Path,
    *further: str,
    ending: str = "",
    public_key: str = "backup.pub",
    client: str = "backup-client",
    file: str = FILE,
) -> int:
    """Run the script, and return its status. ``cloudctl`` prints a password, and then runs ``ending``."""
    cloudctl = machine / "bin/cloudctl"
    cloudctl.write_text(f"#!/bin/sh\necho hunter2\n{ending}\n")
    cloudctl.chmod(0o755)
    command = ["bash", machine / "bin/minicloud-backup", client, public_key, file, *further]
    done = subprocess.run(command, cwd=machine, capture_output=True, check=False)
    (machine / "stderr").write_bytes(done.stderr)
    return done.returncode


def backups_in(machine: Path) -> list[bytes]:
    """Return the content of all files in the backups' folder, except for the script's two hidden records."""
    paths = (machine / FILE).parent.iterdir()
    return [path.read_bytes() for path in paths if not re.fullmatch(r"\.minicloud-backup-\d+(\.empty)?", path.name)]


def decrypted(machine: Path, file: Path | str) -> bytes:
    return subprocess.check_output(["age", "--decrypt", "--identity", "backup.key", file], cwd=machine)


def test_a_backup_is_private_and_only_the_key_decrypts_it(machine: Path) -> None:
    assert back_up(machine, ending=WITH_A_KEY) == 0
    (encrypted,) = backups_in(machine)
    assert PLAIN_TEXT not in encrypted
    assert stat.S_IMODE((machine / FILE).stat().st_mode) == 0o600
    assert decrypted(machine, FILE) == PLAIN_TEXT + A_KEY


@pytest.mark.parametrize("ending", ["exit 5", "kill -KILL $$", "kill -TERM $PPID"])
def test_a_backup_that_fails_halfway_leaves_only_the_earlier_file(machine: Path, ending: str) -> None:
    assert back_up(machine, ending=ending) != 0
    assert backups_in(machine) == [EARLIER]


def test_a_script_that_is_ended_before_age_starts_leaves_only_the_earlier_file(
    machine: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A debug trap of bash holds back the encryption until the script has deleted its unfinished file.

    The signal is sent only once the trap holds. An earlier one could end the script before it has started the pipe.
    """
    wait = 'touch held; while compgen -G "$file.part.*" > /dev/null; do sleep 0.01; done; touch waited'
    (machine / "slow.sh").write_text(f"set -T; trap 'if [[ $BASH_COMMAND == tee* ]]; then {wait}; fi' DEBUG")
    monkeypatch.setenv("BASH_ENV", str(machine / "slow.sh"))
    until_held = "timeout 60 sh -c 'until [ -e held ]; do sleep 0.01; done'"
    assert back_up(machine, ending=f"{until_held} && kill -TERM $PPID") != 0
    assert (machine / "waited").exists()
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
    assert back_up(machine, "missing/backup.prom", ending=WITH_A_KEY) == 1
    (encrypted,) = backups_in(machine)
    assert encrypted.startswith(b"age-encryption.org/")


def warns_of(machine: Path, content: bytes, *further: str, file: str = FILE) -> bool:
    """Make a backup with this content, and return whether the script has warned."""
    (machine / "content").write_bytes(content)
    assert back_up(machine, *further, ending="cat content", file=file) == 0
    assert decrypted(machine, file) == PLAIN_TEXT + content
    return "no permanent keys" in (machine / "stderr").read_text()


@pytest.mark.thorough
@pytest.mark.parametrize("further", [(), (METRICS,)], ids=["without metrics", "with metrics"])
def test_the_script_warns_and_keeps_the_file_if_the_permanent_keys_vanish(machine: Path, further: tuple) -> None:
    locks = b'{"key":"a","expires_in":"9s","lock":true}\n{"key":"b","expires_in":null,"lease":3}\n'
    (machine / FILE).unlink()
    for content in (locks, b"", REAL_BACKUP.read_bytes()):
        assert not warns_of(machine, content, *further)
    good = (machine / FILE).read_bytes()
    assert back_up(machine, *further, ending="exit 5") != 0
    assert warns_of(machine, locks, *further)
    assert not warns_of(machine, locks, *further)
    (kept,) = machine.glob(f"{FILE}.kept-*")
    assert (kept.read_bytes(), stat.S_IMODE(kept.stat().st_mode)) == (good, 0o600)


@pytest.mark.medium
@pytest.mark.parametrize("further", [(), (METRICS,)], ids=["without metrics", "with metrics"])
def test_each_good_file_is_kept_once_and_an_empty_cluster_collects_nothing(machine: Path, further: tuple) -> None:
    def week(content: bytes) -> list[bool]:
        return [warns_of(machine, content, *further, file=file) for file in (FILE, "my backups/Tue -n.age ")]

    folder = (machine / FILE).parent
    for _ in range(2):
        assert week(A_KEY) == [False, False]
        assert not list(folder.glob(".*.empty"))
        assert week(b"") == [True, True]
        names = set(folder.iterdir())
        assert week(b"") == [False, False]
        assert set(folder.iterdir()) == names
    assert [decrypted(machine, kept) for kept in folder.glob("*.kept-*")] == [PLAIN_TEXT + A_KEY] * 4


@pytest.mark.medium
def test_a_file_that_the_script_does_not_know_as_empty_is_kept(machine: Path) -> None:
    assert warns_of(machine, b"")
    (machine / FILE).write_bytes(b"put back by the operator")
    assert warns_of(machine, b"")
    assert {kept.read_bytes() for kept in machine.glob(f"{FILE}.kept-*")} == {EARLIER, b"put back by the operator"}


@pytest.mark.medium
def test_the_list_of_empty_backups_forgets_deleted_files(machine: Path) -> None:
    for file in ("1.age", "2.age"):
        assert not warns_of(machine, b"", file=file)
        (machine / file).unlink()
    (listed,) = machine.glob(".*.empty")
    assert [line.split()[-1] for line in listed.read_text().splitlines()] == ["2.age"]


@pytest.mark.medium
def test_our_own_links_are_followed(machine: Path) -> None:
    (machine / "links").mkdir()
    (machine / "links/relative").symlink_to(f"../{FILE}")
    (machine / "absolute").symlink_to(machine / "links/relative")
    assert warns_of(machine, b"", file="absolute")
    assert decrypted(machine, FILE) == PLAIN_TEXT
    assert [kept.read_bytes() for kept in machine.glob(f"{FILE}.kept-*")] == [EARLIER]


@pytest.mark.medium
@pytest.mark.parametrize("target", ["link", "bin", "unmounted/Mon.age"])
def test_a_link_that_leads_to_no_file_is_an_error(machine: Path, target: str) -> None:
    (machine / "link").symlink_to(target)
    assert back_up(machine, file="link") == 1
    assert (machine / "link").readlink() == Path(target)


def stand_in(machine: Path, program: str, script: str) -> None:
    (machine / "bin" / program).write_text(f"#!/bin/sh\n{script}\n")
    (machine / "bin" / program).chmod(0o755)


@pytest.mark.medium
def test_the_link_of_another_user_is_replaced_with_a_warning(machine: Path) -> None:
    (machine / "link").symlink_to(FILE)
    if os.geteuid() == 0:
        os.lchown(machine / "link", 65534, -1)
    else:
        stand_in(machine, "stat", "echo 0")
    assert not warns_of(machine, A_KEY, file="link")
    assert (machine / FILE).read_bytes() == EARLIER
    assert "belongs to another user" in (machine / "stderr").read_text()


@pytest.mark.medium
@pytest.mark.parametrize(
    ("error", "status"), [("Invalid argument", 0), ("Operation not supported", 0), ("Input/output error", 1)]
)
def test_a_share_need_not_be_able_to_sync_a_folder(machine: Path, error: str, status: int) -> None:
    stand_in(machine, "sync", f'if [ -d "$1" ]; then echo "sync: $1: {error}" >&2; exit 1; fi')
    assert back_up(machine, METRICS, ending=WITH_A_KEY) == status
    assert (time_in((machine / METRICS).read_text()) > 0) == (status == 0)
    assert (error in (machine / "stderr").read_text()) == (status == 1)


@pytest.mark.thorough
def test_the_backups_may_lie_on_a_share_without_permissions_and_hard_links(machine: Path) -> None:
    for program in ("chmod", "ln"):
        (machine / "bin" / program).symlink_to(shutil.which("false"))
    assert not warns_of(machine, REAL_BACKUP.read_bytes())
    good = (machine / FILE).read_bytes()
    assert warns_of(machine, b"")
    assert [kept.read_bytes() for kept in machine.glob(f"{FILE}.kept-*")] == [good]


@pytest.fixture
def busybox(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave only BusyBox's tools, bash and age on the PATH, as on Alpine."""
    if (program := shutil.which("busybox")) is None:
        pytest.skip("busybox is not installed")
    names = subprocess.check_output([program, "--list"], text=True).split()
    others = {name: shutil.which(name) for name in ("age", "bash", "cksum")}  # Debian's BusyBox lacks cksum.
    (machine / "tools").mkdir()
    for name, target in (others | dict.fromkeys(names, program)).items():
        (machine / "tools" / name).symlink_to(target)
    monkeypatch.setenv("PATH", str(machine / "tools"))


@pytest.mark.medium
@pytest.mark.usefixtures("busybox")
@pytest.mark.parametrize("further", [(), (METRICS,)], ids=["without metrics", "with metrics"])
def test_the_script_works_with_the_tools_of_busybox(machine: Path, further: tuple) -> None:
    (machine / "backup-client").mkdir()
    assert not warns_of(machine, REAL_BACKUP.read_bytes(), *further)
    assert (machine / "stderr").read_text() == ""
    assert warns_of(machine, b"", *further)
    (machine / "link").symlink_to(FILE)
    assert not warns_of(machine, b"", *further, file="link")
    assert (machine / "link").is_symlink()
    assert len(backups_in(machine)) == 2


@pytest.mark.medium
@pytest.mark.usefixtures("busybox")
def test_a_missing_client_folder_records_0_with_the_tools_of_busybox(machine: Path) -> None:
    assert back_up(machine, METRICS, client="missing/client", ending="exit 2") != 0
    assert f'{METRIC}{{backup="backup"}} 0\n' in (machine / METRICS).read_text()


@pytest.mark.medium
@pytest.mark.parametrize("client", ["a client/", "link", "link/../a client", "{}/link", "~/client/"])
def test_the_hidden_file_has_the_name_that_0_17_gave_it(machine: Path, client: str) -> None:
    (machine / "a client").mkdir()
    (machine / "link").symlink_to("a client")
    client = client.format(machine)
    assert back_up(machine, client=client, ending=WITH_A_KEY) == 0
    checksum = subprocess.check_output(["cksum"], input=f"{(machine / client).resolve()}\n", text=True).split()[0]
    assert (machine / FILE).with_name(f".minicloud-backup-{checksum}").exists()


@pytest.mark.thorough
def test_the_metrics_have_the_number_of_permanent_keys(machine: Path) -> None:
    content = REAL_BACKUP.read_bytes() + rb'{"key":"lease","value":"{\"lease\":1}","expires_in":null}' + b"\n"
    keys = [each for each in map(json.loads, content.splitlines()) if "key" in each]
    permanent = [each for each in keys if each["expires_in"] is None and "lease" not in each]
    for saved, count in ((content, len(permanent)), (b"", 0)):
        warns_of(machine, saved, METRICS)
        assert f'{KEYS_METRIC}{{backup="backup"}} {count}\n' in (machine / METRICS).read_text()


@pytest.mark.thorough
@pytest.mark.skipif(not shutil.which("prometheus-node-exporter"), reason="prometheus-node-exporter is not installed")
def test_node_exporter_serves_the_time_of_each_job(machine: Path) -> None:
    metrics = machine / METRICS
    assert back_up(machine, METRICS) == 0
    assert back_up(machine, 'text files/a "second" \\ job.prom', ending="exit 5") != 0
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
    (family,) = (each for each in parse_text(served) if each.name == METRIC)
    times = {sample.labels["backup"]: sample.value for sample in family.samples}
    assert times == {"backup": time_in(metrics.read_text()), 'a "second" \\ job': 0}


def backup(instance: str = "a", name: str = "prod", job: str = "backups") -> str:
    return f'{METRIC}{{job="{job}",instance="{instance}",backup="{name}"}}'


def up(instance: str = "a", job: str = "backups") -> str:
    return f'up{{job="{job}",instance="{instance}"}}'


def nightly(first_day: int = 0) -> str:
    """Return the samples of a backup at each midnight, from the beginning of that day on."""
    return " ".join(f"{day * 86400}x47" for day in range(first_day, 11))


UP, DOWN, DIES = "1x528", "0x528", "1 0x527"
NEVER, ALWAYS, FROM_DAY_2 = [], [(1, 240)], [(27.5, 240)]
OTHER_MACHINE = {up("b"): UP, backup("b"): nightly()}

SITUATIONS = {
    "never set up": ({up(job="node"): DOWN, up("b", "node"): UP}, NEVER),
    "every night": ({up(): UP, backup(): nightly()}, NEVER),
    "one night fails": ({up(): UP, backup(): f"1x95 {nightly(2)}"}, [(27.5, 47.5)]),
    "has never worked": ({up(job="node"): UP, backup(job="node"): "_x96 0x432"}, [(49, 240)]),
    "a slow first backup": ({backup(): f"_x94 0 0 {nightly(2)}"}, NEVER),
    "the script never starts": ({up(): UP}, ALWAYS),
    "the exporter was never reached": ({up(): DOWN}, ALWAYS),
    "the script starts at last": ({up(): UP, backup(): f"_x96 {nightly(2)}"}, [(1, 47.5)]),
    "the exporter is down for a day": ({up(): "1 0x46 1x480", backup(): f"1 _x47 {nightly(1)}"}, NEVER),
    "the machine dies": ({up(): DIES, backup(): "1 stale"}, FROM_DAY_2),
    "it dies under another job": ({up(job="node"): DIES, backup(job="node"): "1 stale"}, FROM_DAY_2),
    "it dies beside another": ({up(): DIES, backup(): "1 stale", up("b"): UP, backup("b"): nightly()}, FROM_DAY_2),
    "it dies and is no target any more": ({backup(job="node"): "1 stale"}, [(27.5, 168)]),
    "the file vanishes": ({up(): UP, backup(): "1 stale"}, FROM_DAY_2),
    "it vanishes beside another machine": ({up(): UP, backup(): "1 stale"} | OTHER_MACHINE, FROM_DAY_2),
    "it vanishes there under another job": (
        {up(job="node"): UP, backup(job="node"): "1 stale"} | OTHER_MACHINE,
        [(27.5, 168)],
    ),
    "one of two files vanishes there": (
        {up(): UP, backup(name="dev"): nightly(), backup(): "1 stale"} | OTHER_MACHINE,
        [(27.5, 168)],
    ),
    "the target gets another label": (
        {up(): UP, backup(): "1x47 stale", backup().replace("}", ',team="shop"}'): f"_x48 {nightly(1)}"},
        NEVER,
    ),
    "the machine moves": (
        {up(): "1 stale", backup(): "1 stale", up("b"): "_x48 1x480", backup("b"): f"_x48 {nightly(1)}"},
        NEVER,
    ),
    "a second job fails": ({up(): UP, backup(name="dev"): nightly(), backup(): "1x528"}, FROM_DAY_2),
    "a second job vanishes": ({up(): UP, backup(name="dev"): nightly(), backup(): "1 stale"}, [(27.5, 168)]),
    "a second machine fails": ({up(): UP, backup(): "1x528", up("b"): UP, backup("b"): nightly()}, FROM_DAY_2),
    "the clock was a year ahead": ({up(): UP, backup(): "31536000x528"}, ALWAYS),
}
"""The series, with a sample every half hour, and the first and last hours in which the alert fires.

In promtool's notation, ``_`` is a missing sample, and ``1x47`` is 48 samples of 1.
"""


@pytest.mark.sampled("situation", keep=3)
@pytest.mark.thorough
@pytest.mark.parametrize("situation", SITUATIONS)
def test_one_alert_fires_as_long_as_there_is_no_fresh_backup(tmp_path: Path, situation: str) -> None:
    series, periods = SITUATIONS[situation]
    check_alert(tmp_path, "MinicloudBackupStale", series, periods)


@pytest.mark.thorough
def test_an_alert_fires_from_the_loss_of_the_permanent_keys_until_they_are_back(tmp_path: Path) -> None:
    series = {
        f'{KEYS_METRIC}{{instance="a",backup="prod"}}': "12x47 0x383 12x96",
        f'{KEYS_METRIC}{{instance="a",backup="locks"}}': "0x528",
        f'{KEYS_METRIC}{{instance="b",backup="prod"}}': "0x528",
    }
    check_alert(tmp_path, "MinicloudBackupEmpty", series, [(24, 215.5)])


def check_alert(tmp_path: Path, alert: str, series: dict[str, str], periods: list[tuple[float, float]]) -> None:
    """Check that exactly one such alert fires in the periods, and none at other times."""
    query = f'count(ALERTS{{alertname="{alert}", alertstate="firing"}})'
    checks = []
    for minute in range(0, 240 * 60, 30):
        fires = any(first <= minute / 60 <= last for first, last in periods)
        expected = [{"labels": "{}", "value": 1}] if fires else []
        checks.append({"expr": query, "eval_time": f"{minute}m", "exp_samples": expected})
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "30m", "input_series": inputs, "promql_expr_test": checks}
    plan = {"rule_files": [str(MONITORING / "alerts.yml")], "evaluation_interval": "30m", "tests": [test]}
    (tmp_path / "test.yml").write_text(json.dumps(plan))
    assert "SUCCESS" in promtool("test", "rules", tmp_path / "test.yml")
