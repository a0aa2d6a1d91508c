"""A user of the Go program tries each of its features on minicloud, in Windows PowerShell 5.1.

PowerShell 7 stands in for that shell, with its old way to pass arguments and to encode text. The
lines that must differ from the Go program's come from the table in ``go-program.md``.
"""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from minicloud.cli.console.lost_quotes import HOW_TO_KEEP_QUOTES
from tests.shipped.guides.session import TOKEN, WINDOWS_ONLY
from tests.support import document
from tests.support.cluster import NAMES, Cluster, cluster_in
from tests.support.ports import free_ports
from tests.support.processes import POWERSHELL, environment
from tests.support.terminal import COMMAND_LIMIT_S

pytestmark = [pytest.mark.thorough, pytest.mark.powershell]

LIKE_5_1 = """\
$PSNativeCommandArgumentPassing = 'Legacy'
$PSDefaultParameterValues['Out-File:Encoding'] = 'unicode'
$OutputEncoding = [Text.Encoding]::ASCII
"""
STATUS = "curl.exe -o response -w '%{http_code}'"
AS_JSON = '-H "Content-Type: application/json"'
TASK_SCHEDULER = """\
function New-ScheduledTaskAction($Execute, $Argument, $WorkingDirectory) {
  if ($IsLinux -or $IsMacOS) {
    $Execute = $Execute -replace '^cmd.exe$', 'sh'
    $Argument = $Argument -replace '^/c ', '-c '
  }
  @{ FilePath = $Execute; ArgumentList = $Argument; WorkingDirectory = $WorkingDirectory }
}
function New-ScheduledTaskTrigger([switch]$Daily, [datetime]$At) { if ($Daily) { "daily at $($At.Hour)" } }
function Register-ScheduledTask($TaskName, $Action, $Trigger) {
  $process = Start-Process @Action -NoNewWindow -Wait -PassThru
  "$Trigger, status $($process.ExitCode)"
}
"""
"""Stands in for Task Scheduler's commands, and runs a task as soon as it is registered.

Outside Windows, ``sh`` stands in for ``cmd.exe``.
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    if POWERSHELL is None:
        pytest.skip("PowerShell is not installed")
    with cluster_in(tmp_path) as nodes:
        yield nodes


def enter(cluster: Cluster, lines: str) -> str:
    """Run lines, and return their output. Port 9001 stands for the leader, 9002 and 9003 for the others."""
    founders = [node.name for node in cluster.up if node.name in NAMES]  # A new node knows no leader yet.
    leader = cluster.members[cluster.leader_among(founders)]
    nodes = [leader, *(node for node in cluster.up if node is not leader)]
    lines = re.sub(r"\b900([123])\b", lambda port: str(nodes[int(port[1]) - 1].http_port), lines)
    stand_ins = "" if sys.platform == "win32" else WINDOWS_ONLY
    script = cluster.folder / "step.ps1"
    script.write_text(f"$ErrorActionPreference = 'Stop'\n{LIKE_5_1}{stand_ins}{lines}", encoding="utf-8-sig")
    programs = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    return subprocess.check_output(
        [POWERSHELL, "-NoProfile", "-ExecutionPolicy", "Bypass", "-File", script],
        cwd=cluster.folder,
        env=environment(PATH=programs, MINICLOUD_SERVER=leader.url),
        encoding="utf-8",
        timeout=COMMAND_LIMIT_S,
    ).strip()


def line_to(step: str) -> str:
    (line,) = re.findall(rf"^\| {step} \| `(.+)` \|$", document.read("docs/go-program.md"), flags=re.MULTILINE)
    return line


def block_with(words: str) -> str:
    """Return the guide's block for PowerShell that has these words."""
    blocks = document.blocks("docs/windows.md")
    (text,) = (each.text for each in blocks if each.language == "powershell" and words in each.text)
    return text


def test_keys_are_written_at_the_leader_and_read_anywhere(cluster: Cluster) -> None:
    put = '-X PUT -d "good morning" -H "Content-Type: application/octet-stream"'
    assert enter(cluster, f"{STATUS} {put} http://127.0.0.1:9001/kv/greeting") == "200"
    read = f"$val = curl.exe -s http://127.0.0.1:$_/kv/greeting; {line_to('print')}"
    printed = enter(cluster, f"@(9001, 9002, 9003) | ForEach-Object {{ {read} }}")
    assert set(printed.splitlines()) == {f"Node {port}: good morning" for port in cluster.ports}

    redirect = enter(cluster, 'curl.exe -i -X PUT http://127.0.0.1:9002/kv/greeting -d "hello"')
    assert redirect.startswith("HTTP/1.1 307 Temporary Redirect")
    assert f"location: {cluster.members[cluster.leader()].url}/kv/greeting" in redirect.lower()
    assert enter(cluster, f'{STATUS} -L -X PUT http://127.0.0.1:9002/kv/greeting -d "hello"') == "200"
    assert enter(cluster, "curl.exe http://127.0.0.1:9003/kv/greeting") == "hello"

    assert enter(cluster, f"{STATUS} -X DELETE http://127.0.0.1:9001/kv/greeting") == "200"
    assert enter(cluster, f"{STATUS} http://127.0.0.1:9001/kv/greeting") == "404"


def test_cloudctl_has_the_same_commands(cluster: Cluster) -> None:
    assert "created" in enter(cluster, "cloudctl put color red")
    assert "changed" in enter(cluster, "cloudctl -server http://127.0.0.1:9002 put color blue")
    assert enter(cluster, "cloudctl get color") == "blue"
    assert "deleted" in enter(cluster, "cloudctl delete color")
    for command in ("members", "status"):
        assert set(re.findall(r"node\d", enter(cluster, f"cloudctl {command}"))) == set(NAMES)


def test_the_nodes_report_their_state(cluster: Cluster) -> None:
    def field(port: int, path: str, expression: str) -> str:
        return enter(cluster, f"$it = curl.exe -s http://127.0.0.1:{port}{path} | ConvertFrom-Json; {expression}")

    leader = cluster.members[cluster.leader()]
    role = '"$($it.is_leader) $($it.state) $($it.leader)"'
    assert field(9001, "/raft/status", role) == f"True Leader 127.0.0.1:{leader.raft_port}"
    assert field(9002, "/raft/status", role) == f"False Follower 127.0.0.1:{leader.raft_port}"
    assert field(9001, "/raft/config", "$it.servers.Count") == "3"
    assert field(9001, "/cluster/members", "$it.members.Count") == "3"
    own = field(9001, "/cluster/status", "$it.node_id, $it.address, $it.peers.Count")
    assert own.split() == [leader.name, leader.address, "2"]
    assert enter(cluster, "curl.exe http://127.0.0.1:9001/health") == "OK"
    assert enter(cluster, f"{STATUS} http://127.0.0.1:9001/dashboard") == "200"

    found = enter(cluster, '(curl.exe -s http://127.0.0.1:9001/metrics | Select-String "^(kv|raft|http)_").Line')
    assert set(re.findall(r"^\w+", found, flags=re.MULTILINE)) >= {
        "http_requests_total",
        "http_request_duration_seconds_count",
        "kv_put_operations_total",
        "kv_get_operations_total",
        "kv_delete_operations_total",
        "raft_is_leader",
        "raft_applied_index",
        "raft_commit_index",
    }


def test_members_join_and_leave_with_the_lines_of_the_guide(cluster: Cluster) -> None:
    new = cluster.add("node4").start().wait_for("/livez")
    join = line_to("join").replace(":9014", f":{new.raft_port}")
    assert enter(cluster, join.replace("curl.exe", STATUS)) == "204"
    cluster.wait_voters(*NAMES, "node4")
    assert enter(cluster, line_to("remove").replace("curl.exe", STATUS)) == "204"
    cluster.wait_voters("node1", "node2", "node4")


def test_keys_survive_a_killed_leader_and_a_restart(cluster: Cluster) -> None:
    enter(cluster, 'curl.exe -X PUT http://127.0.0.1:9001/kv/before -d "from three"')
    killed = cluster.members[cluster.leader()]
    enter(cluster, line_to("kill"))
    assert killed.wait() != 0
    assert enter(cluster, f'{STATUS} -X PUT http://127.0.0.1:9001/kv/after -d "from two"') == "200"
    assert enter(cluster, "curl.exe http://127.0.0.1:9002/kv/after") == "from two"

    assert [node.end(signal.SIGINT) for node in cluster.up] == [0, 0]
    cluster.start(*NAMES)
    cluster.wait_ready()
    assert enter(cluster, f"curl.exe {killed.url}/kv/before") == "from three"
    assert enter(cluster, f"curl.exe {killed.url}/kv/after") == "from two"


def test_a_token_protects_writes_once_the_nodes_have_it(cluster: Cluster) -> None:
    put = f"{block_with(TOKEN)}{STATUS} -X PUT http://127.0.0.1:9001/kv/door"
    assert enter(cluster, f"{put} -d open") == "200"

    cluster.kill(*NAMES)
    for node in cluster.members.values():
        node.start(AUTH_TOKEN=TOKEN)
    cluster.wait_ready()
    assert enter(cluster, f'{put} -d locked `\n -H "Authorization: Bearer $env:AUTH_TOKEN"') == "200"
    assert enter(cluster, f"{put} -d open") == "401"
    assert enter(cluster, "curl.exe http://127.0.0.1:9001/kv/door") == "locked"
    assert enter(cluster, f"{STATUS} http://127.0.0.1:9001/metrics") == "200"


def test_the_advice_for_a_body_without_quotes_works(cluster: Cluster) -> None:
    body = '{"then":[{"put":{"key":"shop","value":"Café"}}]}'
    target = f"http://127.0.0.1:9001/txn {AS_JSON}"
    refusal = json.loads(enter(cluster, f"curl.exe {target} -d '{body}'"))
    advice = refusal["detail"].partition("In PowerShell: ")[2]
    enter(cluster, advice.replace("JSON", body).replace("...", target))
    assert cluster.up[0].get("shop").decode() == "Café"


def test_the_advice_for_quotes_and_empty_values_works(cluster: Cluster) -> None:
    node, value = cluster.up[0], '{"name":"Café Blue"}'
    enter(cluster, """curl.exe -L -X PUT http://127.0.0.1:9001/kv/shop -d '{"dark":true}'""")
    assert node.get("shop") == b"{dark:true}"

    save, *puts = block_with("WriteAllText").splitlines()
    assert save.replace(value, "VALUE") in HOW_TO_KEEP_QUOTES
    for put in puts:
        enter(cluster, block_with("put banner").replace("banner", "shop"))
        assert node.get("shop") == b""
        enter(cluster, f"{save}\n{put}")
        assert node.get("shop").decode() == value


def test_the_advice_for_files_and_pipes_keeps_text_outside_ascii(cluster: Cluster) -> None:
    export, load = block_with("--to").splitlines()
    enter(cluster, f"cloudctl put shop/größe café\n{export}\ncloudctl delete shop/größe\n{load}")
    legacy_console = "[Console]::OutputEncoding = [Text.Encoding]::GetEncoding(437)\n"
    check = "(cloudctl get shop/größe) -ceq 'café'"
    assert enter(cluster, legacy_console + check) == "False"
    assert enter(cluster, legacy_console + block_with("OutputEncoding") + check) == "True"


def test_the_nightly_task_runs_once_and_is_no_failure_on_the_other_machine(cluster: Cluster) -> None:
    """Only the paths differ from the guide. The account's saved variable names a server that is not the lock's."""
    folder = cluster.folder / "report"
    (folder / "client").mkdir(parents=True)
    (folder / "client/servers").write_text(cluster.up[0].url)
    (job,) = (each.text for each in document.blocks("docs/locks.md") if each.mark == "report.py")
    output = "import sys; print('written', flush=True); print('a warning', file=sys.stderr)"
    (folder / "report.py").write_text(job + output)
    saved = f"$env:MINICLOUD_SERVER = '127.0.0.1:{free_ports(1)[0]}'\n"
    task = (
        block_with("Register-ScheduledTask")
        .replace(r"'C:\src\minicloud\.venv\Scripts\cloudctl.exe'", "(Get-Command cloudctl).Source")
        .replace(r"C:\report\.venv\Scripts\python.exe", sys.executable)
        .replace(r"C:\report\client", "client")
        .replace(r"'C:\report'", f"'{folder}'")
    )
    for _machine in range(2):
        assert enter(cluster, TASK_SCHEDULER + saved + task) == "daily at 3, status 0"
        assert (folder / "report.log").read_text().splitlines() == ["written", "a warning"]
    assert cluster.up[0].get("report") == b"done"
