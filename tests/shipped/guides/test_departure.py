"""Follows "When a person leaves" in ``docs/leaks.md``, while that person uses all that she knows."""

import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

from minicloud.client import Client, Unauthorized
from minicloud.client_config.client_folder import read_client_folder
from minicloud.common.limits import APPLICATION_TOKEN_MARK
from tests.shipped.guides.audit_copy import authorize_backup_machine, copy_audit_log
from tests.support import document
from tests.support.cluster import NAMES, TIMEOUT_S, Node, wait_for
from tests.support.issuers import SUBJECT, MockIssuer
from tests.support.ports import free_range
from tests.support.processes import CLOUDCTL, POWERSHELL, PYTHON_M_CLOUDCTL, RUN_LIMIT_S, TOP, environment, run
from tests.surroundings.places import cluster_from_init

KEY = "secrets/password"
ISSUER = "https://ci.example.com"
HOSTS = dict(zip(NAMES, ("10.0.0.1", "10.0.0.2", "10.0.0.3"), strict=True))


def steps():
    section = document.read("docs/leaks.md").partition("## When a person leaves")[2].partition("\n#")[0]
    return re.split(r"^\d+\. ", section, flags=re.MULTILINE)[1:]


def commands_in(step):
    return re.findall(r"(?:`|^ +)(cloudctl [^`\n]+)", step, flags=re.MULTILINE)


def test_the_passwords_are_changed_last():
    *earlier, last = steps()
    assert "(passwords.md" in last
    assert [step for step in earlier if "(passwords.md" in step] == []


def test_the_steps_after_a_leak_begin_with_the_switch_to_the_shared_token():
    (number,) = re.findall(r"\(#when-a-person-leaves\), starting at step (\d+)", document.read("docs/leaks.md"))
    assert steps()[int(number) - 1].startswith("Switch to the shared token")


class Company:
    """Carol follows the guide. Each machine is a folder that links to its node's data."""

    def __init__(self, folder, cluster, shared):
        self.folder, self.cluster, self.shared = folder, cluster, shared
        for name, host in HOSTS.items():
            (folder / host).mkdir()
            (folder / host / "data").symlink_to(folder / f"prod/{name}/data")
            authorize_backup_machine(folder / host)
        self.cloudctl("cloudctl --client prod/client token create carol --admin --to carol-client")

    def client(self, token):
        return Client(self.shared.servers, token=token, ca_file=self.shared.ca_file, timeout_s=TIMEOUT_S)

    def cloudctl(self, command):
        done = run(self.folder, PYTHON_M_CLOUDCTL, *shlex.split(command)[1:], MINICLOUD_CLIENT="carol-client")
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        return done.stdout

    def copy(self):
        """A node writes its lines a moment after the change."""
        with self.client(self.shared.token) as admin:
            revision = admin.put("copied", str(admin.add("copies").value)).revision
        for node in self.cluster.up:
            audit = self.folder / f"prod/{node.name}/data/audit"
            wait_for(
                lambda audit=audit: any(
                    f'"revision":{revision},' in each.read_text() for each in audit.glob("changes*")
                ),
                "the lines are written",
            )
        done = copy_audit_log(self.folder)
        assert done.returncode == 0, done.stderr

    def replace(self, name):
        node = self.cluster.members[name]
        node.end()
        self.copy()
        shutil.rmtree(self.folder / f"prod/{name}/data")
        node.start().wait_ready()
        self.cluster.wait_voters(*NAMES)


@pytest.mark.thorough
@pytest.mark.parametrize("is_node_replaced", [False, True])
def test_she_cannot_read_the_new_password(tmp_path, is_node_replaced):
    revoke, end_leases, ask, rotate = (command for step in steps() for command in commands_in(step))
    with cluster_from_init(tmp_path) as (cluster, shared):
        company = Company(tmp_path, cluster, shared)
        with company.client(shared.token) as admin:
            admin.put(KEY, "old")
            known = {"ann": admin.create_token("ann", admin=True).secret}
        with company.client(known["ann"]) as ann:
            known["bob"] = ann.create_token("bob", admin=True).secret
            known["shop"] = ann.create_token("shop", read_prefixes="secrets/", prefixes="shop/").secret
        if is_node_replaced:
            company.replace("node2")

        company.cloudctl(revoke)
        company.cloudctl(end_leases)
        rounds = []
        for _ in range(3):
            company.copy()
            rounds.append([row["token"] for row in json.loads(company.cloudctl(f"{ask} -o json"))["secrets"]])
            if len(rounds) == 1:
                with company.client(known["bob"]) as as_bob:
                    known["late"] = as_bob.create_token("late", admin=True).secret
            for name in rounds[-1]:
                company.cloudctl(rotate.replace("shop", name))
        assert rounds == [["bob", "shop"], ["late"], []]
        assert "whose working secret this author may know" in company.cloudctl(f"{ask} -o table")

        company.cloudctl(f"cloudctl --client prod/client put {KEY} new")
        assert company.cloudctl(f"cloudctl --client shop-client get {KEY}") == "new"
        for secret in known.values():
            with company.client(secret) as ann, pytest.raises(Unauthorized):
                ann.get(KEY)


@pytest.fixture
def admin(tmp_path):
    """A client with the shared token, for one node from ``init`` that trusts an issuer of JWTs. Carol is an administrator."""
    port = free_range()
    assert run(tmp_path, CLOUDCTL, "init", "prod", f"--node=node1=127.0.0.1:{port}").returncode == 0
    shared = read_client_folder(tmp_path / "prod/client")
    with (tmp_path / "prod/node1/node.yaml").open("a") as config:
        config.write(f"jwt_issuers: [{{issuer: '{ISSUER}', audience: prod, keys_file: keys.json}}]\n")
    (tmp_path / "prod/node1/keys.json").write_bytes(MockIssuer().jwks())
    https = ssl.create_default_context(cafile=shared.ca_file)
    node = Node("node1", "prod/node1/node.yaml", tmp_path, http_port=port, raft_port=port + 10, https=https).start()
    try:
        node.wait_ready()
        create = ("--client", "prod/client", "token", "create", "carol", "--admin", "--to", "carol-client")
        assert run(tmp_path, CLOUDCTL, *create).returncode == 0
        with client_with(tmp_path, shared.token) as client:
            yield client
    finally:
        node.kill()


def client_with(folder, secret):
    shared = read_client_folder(folder / "prod/client")
    return Client(shared.servers, token=secret, ca_file=shared.ca_file, timeout_s=TIMEOUT_S)


def example_with(words):
    examples = document.examples("docs/credentials.md")
    (found,) = (each for each in examples if each.block.mark == "departure" and words in each.block.text)
    return found


def run_script(folder, shell, script):
    """Run it as Carol, whose own client directory is the default. Return all that it prints."""
    if shell == "bash":
        if sys.platform == "win32" or not all(map(shutil.which, ("bash", "jq", "age"))):
            pytest.skip("needs bash, jq and age")
        command = ["bash", "-ec", script]
    else:
        if POWERSHELL is None:
            pytest.skip("PowerShell is not installed")
        (folder / "example.ps1").write_text(script, encoding="utf-8-sig")
        command = [POWERSHELL, "-NoProfile", "-ExecutionPolicy", "Bypass", "-File", "example.ps1"]
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    variables = environment(PATH=path, MINICLOUD_CLIENT="carol-client")
    done = subprocess.run(
        command, cwd=folder, env=variables, capture_output=True, text=True, timeout=RUN_LIMIT_S, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


@pytest.mark.thorough
@pytest.mark.parametrize("shell", ["bash", pytest.param("PowerShell", marks=pytest.mark.powershell)])
def test_the_loop_rotates_every_secret_and_prints_none(tmp_path, admin, shell):
    example = example_with("new-tokens")
    loop = (example.block if shell == "bash" else example.powershell).text
    old = {
        "carol": read_client_folder(tmp_path / "carol-client").token,
        "backup": admin.create_token("backup", backup=True).secret,
        "shop": admin.create_token("shop", prefixes="shop/").secret,
        "zoe": admin.create_token("zoe", admin=True).secret,
    }
    admin.create_token("ci", prefixes="shop/", issuer=ISSUER, subject=SUBJECT)
    obstacle = tmp_path / "new-tokens/backup"
    obstacle.parent.mkdir()
    obstacle.touch()

    failed = run_script(tmp_path, shell, loop)
    assert re.findall(r"(\w+) was NOT rotated", failed) == ["backup"]
    assert set(re.findall(r"(\w+): rotated", failed)) == {"carol", "shop", "zoe"}

    obstacle.unlink()
    printed = run_script(tmp_path, shell, loop)
    assert "NOT rotated" not in printed
    order = re.findall(r"(\w+): rotated", printed)
    assert (set(order[:2]), set(order[2:])) == ({"carol", "zoe"}, {"backup", "shop"})
    assert APPLICATION_TOKEN_MARK not in failed + printed
    assert {token.name for token in admin.tokens()} == {*old, "ci"}
    for name, secret in old.items():
        with client_with(tmp_path, secret) as client, pytest.raises(Unauthorized):
            client.put("shop/open", "no")
        with client_with(tmp_path, read_client_folder(tmp_path / "new-tokens" / name).token) as client:
            assert client.count("shop/") == 0


@pytest.mark.thorough
def test_the_old_key_and_token_cannot_read_the_next_backup(tmp_path, admin):
    admin.put(KEY, "old")
    (set_up,) = (each.text for each in document.blocks("docs/production.md") if "token create backup" in each.text)
    (verify,) = re.findall(r"`(cloudctl restore [^`]+)`", document.prose("docs/credentials.md"))
    back_up = f"bash {shlex.quote(str(TOP))}/configs/backup.sh machine/backup-client machine/backup.pub"
    copy = "mkdir machine\ncp -r backup-client backup.pub machine\n"
    run_script(tmp_path, "bash", f"{set_up}{copy}{back_up} earlier.age")
    old_secret = read_client_folder(tmp_path / "backup-client").token

    copy = "cp backup-client/token machine/backup-client/token\ncp backup-2.pub machine/backup.pub\n"
    change = example_with("age-keygen").block.text
    printed = run_script(tmp_path, "bash", f"{change}{copy}{back_up} minicloud-Mon.ndjson.age\n{verify}")

    assert "The backup is intact" in printed
    with client_with(tmp_path, old_secret) as ann, pytest.raises(Unauthorized):
        ann.get(KEY)
    with_old_key = ("restore", "--identity", "backup.key", "--verify")
    assert run(tmp_path, CLOUDCTL, *with_old_key, "earlier.age").returncode == 0
    assert run(tmp_path, CLOUDCTL, *with_old_key, "minicloud-Mon.ndjson.age").returncode != 0
