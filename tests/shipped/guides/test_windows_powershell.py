"""The commands that a reader types on their own computer work in Windows PowerShell 5.1.

That shell exists only on Windows. PowerShell 7, in which ``test_commands.py`` runs the guides, has
few of its traps, so we look for them in the text.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support import document
from tests.support.processes import POWERSHELL

TRAPS = {
    "there is no && or ||": r"&&|\|\|",
    "> saves UTF-16": r"\s>",
    "there is no <": r"\s<",
    "a pipe between programs passes only ASCII": r"(?<!\|)\|\s*(?:cloudctl|curl|age|consul|kubectl|docker|gzip|python)\b",
    "variables are set in another way": r"^\s*(?:export \w+=|[A-Z_]+=\S* \w|\w+=\$\()",
    "a backslash does not continue a line": r"\\$",
    "@ needs quotes": r"\s@\w",
    "Windows lacks this program": r"(?:^|\()\s*(?:python3|openssl|printf|umask|chmod|grep|sed) ",
    "Windows has no sh": r"(?:^|[\s/(])(?:sh|bash)(?:\s|$)|\./\S+\.sh\b",
}

ON_LINUX_SERVERS = {
    "backup-machine",
    "new-data-key",
    "systemd",
    "systemd-audit",
    "systemd-check",
    "systemd-recover",
    "systemd-seal",
    "systemd-unseal",
    "systemd-upgrade",
    "systemd-wipe",
    "nginx",
    "nginx-reload",
    "reload-haproxy",
    "reload-nginx",
    "update-nginx.sh",
}
"""The marks of blocks that do not run on the reader's computer."""

EXCEPTIONS = {
    "' > body.json": "a node reads a JSON body in UTF-16, too",
    "kubernetes-secret.j2 | kubectl": "the names of variables and base64 are ASCII",
    'token list > "tokens$n.txt"': "only PowerShell itself reads the file",
    "--client pipeline-client": "it runs in CI, and the text links to the form for PowerShell",
    "./backup.sh": "it stands for a program of the reader's own",
    "./build.sh": "it stands for a program of the reader's own",
    "./reload.sh": "it stands for a program of the reader's own",
}

_QUOTED = re.compile(r""""[^"]*"|'[^']*'""")
_INLINE_COMMAND = re.compile(
    r"`((?:\w+=\S+ )?(?:export \w+=|(?:cloudctl|twistd|age\S*|etcdctl|consul|docker|kubectl|python3?) )[^`]+)`"
)


def traps_in(command: str) -> list[str]:
    if any(words in command for words in EXCEPTIONS):
        return []
    unquoted = _QUOTED.sub("TEXT", command)
    return [trap for trap, pattern in TRAPS.items() if re.search(pattern, unquoted)]


def commands_for_powershell(guide: str) -> list[str]:
    """Return the lines that a reader with PowerShell types, from the blocks and from the text."""
    commands = []
    for example in document.examples(guide):
        if example.block.language == "sh" and example.block.mark not in ON_LINUX_SERVERS:
            commands += (example.powershell or example.block).text.splitlines()
    for paragraph in document.prose(guide).split("\n\n"):
        if "in powershell" not in paragraph.lower():
            commands += _INLINE_COMMAND.findall(paragraph)
    return commands


@pytest.mark.parametrize(
    "command",
    [
        "age-keygen -y backup.key > backup.pub",
        "age --decrypt backup.age | cloudctl restore -",
        "cloudctl rollout shop || cloudctl undo shop/pool",
        "cloudctl txn - < txn.json",
        'export MINICLOUD_CLIENT="$PWD/prod/client"',
        "AUTH_TOKEN=secret cloudctl dev",
        "cloudctl put color \\",
        "consul kv import @keys.json",
        "python3 -m venv .venv",
        "cloudctl run shop/ -- sh report.sh",
        "cloudctl lock deploy -- ./deploy.sh",
        "cloudctl watch shop/ -- /bin/bash -c 'echo changed'",
    ],
)
def test_each_trap_is_found(command: str) -> None:
    assert len(traps_in(command)) == 1


@pytest.mark.parametrize("guide", document.GUIDES)
def test_every_command_works_or_has_a_form_for_powershell(guide: str) -> None:
    commands = commands_for_powershell(guide)
    assert {command: traps for command in commands if (traps := traps_in(command))} == {}
    if any(command.startswith("curl ") for command in commands):
        is_warned = "`curl.exe`" in document.prose(guide) or "windows.md#read-the-other-guides" in document.links(guide)
        assert is_warned, "curl is an alias for another command"


def test_the_pipeline_reads_its_plans_from_the_environment() -> None:
    """In PowerShell, ``$NAME`` is not an environment variable, and would be empty."""
    (block,) = (each for each in document.blocks("docs/environments.md") if each.language == "powershell")
    assert re.findall(r"--if-plan (\S+)", block.text) == ["$env:STAGING_PLAN", "$env:PRODUCTION_PLAN"]


STAND_INS = """
$ErrorActionPreference = "Stop"
function Start-Sleep {}
function kubectl {
  switch ("$($args[0]) $($args[1])") {
    "get statefulset" { "shop" }
    "get pods" { "minicloud-0 minicloud-1" }
    "create --raw" {
      Add-Content evictions $args[2]
      $global:LASTEXITCODE = [int](@(Get-Content evictions).Count -eq 2)
    }
  }
}
"""
"""This ``kubectl`` refuses the second eviction once, as the disruption budget would."""


def run_in_powershell(guide: str, words: str, folder: Path) -> None:
    """Run the guide's block for PowerShell that has these words."""
    if POWERSHELL is None:
        pytest.skip("PowerShell is not installed")
    (block,) = (each for each in document.blocks(guide) if each.language == "powershell" and words in each.text)
    script = folder / "example.ps1"
    script.write_text(f"Set-Alias py '{sys.executable}'{STAND_INS}{block.text}", encoding="utf-8-sig")
    subprocess.run([POWERSHELL, "-NoProfile", "-ExecutionPolicy", "Bypass", "-File", script], cwd=folder, check=True)


@pytest.mark.thorough
@pytest.mark.powershell
def test_a_rebuild_gives_all_nodes_the_same_new_secret(tmp_path: Path) -> None:
    nodes = [tmp_path / f"prod/node{number}" for number in (1, 2, 3)]
    for node in nodes:
        node.mkdir(parents=True)
    run_in_powershell("docs/backups.md", "prod/node1/secret", tmp_path)
    (secret,) = {(node / "secret").read_text(encoding="ascii") for node in nodes}
    assert len(bytes.fromhex(secret)) == 32


@pytest.mark.thorough
@pytest.mark.powershell
def test_the_commands_for_kubernetes_fill_the_secret_and_evict_each_pod(tmp_path: Path) -> None:
    run_in_powershell("docs/deployment.md", "secrets.yaml", tmp_path)
    secrets = yaml.safe_load((tmp_path / "secrets.yaml").read_text())["stringData"]
    assert bytes.fromhex(secrets["auth_token"]) != bytes.fromhex(secrets["cluster_secret"])
    assert secrets["auth_reads"] == "true"

    run_in_powershell("docs/deployment.md", "eviction.json", tmp_path)
    expected = [f"/api/v1/namespaces/shop/pods/minicloud-{number}/eviction" for number in (0, 1, 1)]
    assert (tmp_path / "evictions").read_text().split() == expected
    assert json.loads((tmp_path / "eviction.json").read_text())["metadata"] == {"name": "minicloud-1"}
