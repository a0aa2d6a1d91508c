"""Follows ``docs/audit.md``: both forms of the nightly copy, and the questions on a cluster from ``init``."""

import json
import os
import shlex
import shutil
import subprocess
import sys

import pytest

from minicloud.audit.format import checksum
from minicloud.client import Client, ClientError
from tests.shipped.guides.audit_copy import authorize_backup_machine, copy_audit_log
from tests.shipped.guides.output import matches
from tests.support import document
from tests.support.audit_archives import DAY, NodeFiles, at
from tests.support.cluster import NAMES, TIMEOUT_S, wait_for
from tests.support.processes import POWERSHELL
from tests.surroundings.places import cluster_from_init

KEY = "shop/password"
HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")

SCP = """\
$ErrorActionPreference = "Stop"
function scp {
  Copy-Item ($args[1] -replace '^root@(.*):/var/lib/private/minicloud', '$1/data') $args[2]
  $global:LASTEXITCODE = 0
}
"""
"""A machine is a folder that is named after its address."""


def examples(guide):
    return [example for example in document.examples(guide) if example.block.mark == "audit"]


def copy_with_rsync(folder):
    for host in HOSTS:
        authorize_backup_machine(folder / host)
    done = copy_audit_log(folder)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")  # cron would mail any output
    assert [path for path in folder.glob("archive/**/") if path.stat().st_mode & 0o077] == []


def copy_with_powershell(folder):
    if POWERSHELL is None:
        pytest.skip("PowerShell is not installed")
    script = folder / "copy.ps1"
    script.write_text(SCP + examples("docs/audit.md")[-1].powershell.text, encoding="utf-8-sig")
    subprocess.run([POWERSHELL, "-NoProfile", "-ExecutionPolicy", "Bypass", "-File", script], cwd=folder, check=True)


def test_the_checklist_for_production_has_the_same_copy():
    assert examples("docs/audit.md")[-1].block.text in document.read("docs/production.md")


def machines_with_a_line(folder):
    for host in HOSTS:
        (folder / host / "data/audit").mkdir(parents=True)
        (folder / host / "data/audit/access.jsonl").write_text(host)
        authorize_backup_machine(folder / host)


@pytest.mark.thorough
@pytest.mark.parametrize("fault", ["the key is refused", "the folder has moved", "the key shows another folder"])
def test_the_copy_fails_if_one_host_fails_and_still_copies_the_others(tmp_path, fault):
    machines_with_a_line(tmp_path)
    failing, *others = HOSTS
    keys = tmp_path / failing / "authorized_keys"
    if fault == "the key is refused":
        keys.unlink()
    elif fault == "the folder has moved":
        shutil.rmtree(tmp_path / failing / "data/audit")
    else:
        keys.write_text(keys.read_text().replace("/data/audit", ""))
    done = copy_audit_log(tmp_path)
    assert done.returncode == 1
    assert f"the copy of {failing} has failed" in done.stderr
    assert sorted(file.read_text() for file in (tmp_path / "archive").rglob("*") if file.is_file()) == others


@pytest.mark.thorough
def test_the_copy_shows_that_a_nodes_newest_piece_is_lost(tmp_path):
    for number, host in enumerate(HOSTS):
        node = NodeFiles(tmp_path / host / "data/audit", f"n{number}")
        for day in range(2):
            node.access(day * DAY, "bob", address=host, key=KEY)
            newest = node.rotate("access")
        (node.folder / "last-access").write_text(json.dumps({"checksum": checksum(node.last["access"])}))
    newest.unlink()
    copy_with_rsync(tmp_path)
    with pytest.raises(subprocess.CalledProcessError) as failure:
        cloudctl(tmp_path, "cloudctl audit archive")
    assert failure.value.returncode == 6
    assert failure.value.stdout.split("Missing: ")[1:] == [f"n2 lacks reads after {at(0)}.\n"]


@pytest.mark.thorough
def test_the_backup_machines_key_cannot_run_a_command(tmp_path):
    machines_with_a_line(tmp_path)
    copy_with_rsync(tmp_path)
    done = subprocess.run(
        ["./ssh", "-l", "root", HOSTS[0], "touch", "ran"], cwd=tmp_path, capture_output=True, check=False
    )
    assert done.returncode != 0
    assert b"does not run rsync" in done.stderr
    assert not list(tmp_path.rglob("ran"))


@pytest.mark.thorough
@pytest.mark.parametrize("copy", [copy_with_rsync, pytest.param(copy_with_powershell, marks=pytest.mark.powershell)])
def test_the_nightly_copy_never_erases_a_line(tmp_path, copy):
    nights = {
        "the first": "one\n",
        "more lines": "one\ntwo\n",
        "no change": "one\ntwo\n",
        "an image was put back": "one\nsix\n",
        "the node was replaced": "",
        "its first line": "ten\n",
    }
    earlier = None
    for night, text in enumerate(nights.values()):
        for host in HOSTS if text != earlier else ():
            file = tmp_path / host / "data/audit/access.jsonl"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            os.utime(file, (1e9 + night, 1e9 + night))
        earlier = text
        copy(tmp_path)
    for host in HOSTS:
        files = list((tmp_path / "archive" / host).iterdir())
        assert sorted(file.read_text() for file in files) == sorted(set(nights.values()))
        assert all(file.name.startswith("access.jsonl") for file in files)


def cloudctl(folder, command):
    """Run it without a token and a server."""
    words = [sys.executable, "-m", "minicloud.cli", *shlex.split(command)[1:], "-o", "table"]
    return subprocess.run(words, cwd=folder, capture_output=True, encoding="utf-8", check=True).stdout


def table(output, title, *columns):
    lines = output.split(f"{title}:\n")[1].split("\n\n")[0].splitlines()[1:]
    return [tuple(line.split()[column] for column in columns) for line in lines]


@pytest.mark.thorough
def test_each_question_gets_its_answer(tmp_path):
    of_key, of_people, _ = examples("docs/audit.md")
    (leaving,) = examples("docs/leaks.md")

    def has_line(name, stem, text):
        files = (tmp_path / f"prod/{name}/data/audit").glob(f"{stem}*.jsonl")
        return any(text in file.read_text(encoding="utf-8") for file in files)

    with cluster_from_init(tmp_path) as (cluster, folder):

        def client(name, token):
            return Client(cluster.members[name].url, token=token, ca_file=folder.ca_file, timeout_s=TIMEOUT_S)

        with client("node1", folder.token) as admin:
            ann = admin.create_token("ann", admin=True).secret
            admin.create_token("backup", backup=True)
        with client("node2", ann) as anns:
            bob = anns.create_token("bob", prefixes="shop/").secret
            anns.rotate_token("backup", grace=0)
            first = anns.put(KEY, "first").revision
            with client("node3", bob) as bobs:
                bobs.get(KEY)
                with pytest.raises(ClientError):
                    bobs.get("other")
            anns.revoke_token("bob")
            anns.put(KEY, "second", note="Bob has left")
        for name in NAMES:
            wait_for(lambda name=name: has_line(name, "changes", "Bob has left"), "the lines are written")
        for node in cluster.up:
            node.end()
        cluster.check_logs()

    for host, name in zip(HOSTS, NAMES, strict=True):
        shutil.copytree(tmp_path / f"prod/{name}/data/audit", tmp_path / host / "data/audit")
    copy_with_rsync(tmp_path)

    answer = cloudctl(tmp_path, of_key.block.text)
    assert matches(of_key.output.text, answer), answer
    assert table(answer, "Reads", 0, 4) == [("bob", str(first))]
    can_read = {token: until == "now" for token, until in table(answer, "Tokens that could read it", 0, 2)}
    assert can_read == {"(admin)": True, "ann": True, "backup": True, "bob": False}
    assert table(answer, "The answer rests on these files", 0) == [(name,) for name in NAMES]

    by_ann, everybody = (cloudctl(tmp_path, command) for command in of_people.block.text.splitlines())
    assert dict(table(everybody, "Authors", 0, 4)).items() >= {"ann": "no", "bob": "yes"}.items()
    for answer in (by_ann, cloudctl(tmp_path, leaving.block.text)):
        tokens = [("token_create", "bob"), ("token_rotate", "backup")]
        assert table(answer, "Changes", 3, 4) == [*tokens, ("put", KEY), ("token_revoke", "bob"), ("put", KEY)]
