"""Follows ``docs/encryption.md`` on the cluster of ``docs/production.md``."""

import re

import pytest

from tests.shipped.guides.production_operator import FIRST_HOSTS, FIRST_MACHINES, operator_in
from tests.support import document

pytestmark = pytest.mark.thorough

SECRET_NAME = "password-of-the-shop"  # The log has values in base64, but names as they are.


@pytest.fixture
def operator(tmp_path):
    with operator_in(tmp_path) as operator:
        operator.run('export MINICLOUD_CLIENT="$PWD/prod/client"')
        yield operator


def plain_machines(operator):
    """Return the machines whose data shows the name. The audit log stays plain, so it does not count."""
    files = [path for part in ("log", "snapshots") for path in operator.terminal.folder.glob(f"10.*/data/{part}/*")]
    return sorted({path.parents[2].name for path in files if SECRET_NAME.encode() in path.read_bytes()})


def key_file(operator, folder):
    name = re.search(r"data-\w+\.key", (operator.machine(folder) / "node.yaml").read_text())[0]
    return f"{folder}/{name}"


def use_new_key(operator, hosts):
    """Follow "Switch it on", which also changes the key."""
    operator.unread[:0] = [each for each in document.examples("docs/encryption.md") if each.block.mark == "encryption"]
    printed = operator.follow("init prod --encrypt")
    operator.copy_as_told(printed)
    operator.restart_one_at_a_time(hosts)
    key_id = re.search(r"has the id (\w+)", printed)[1]
    assert f"Data keys: {key_id} (node1, node2, node3)." in operator.follow("cloudctl status")
    assert (operator.unread_in("docs/encryption.md"), plain_machines(operator)) == ([], [])
    return key_id


def drop_old_keys(operator, hosts):
    for folder in (*hosts, *(f"prod/{name}" for name in FIRST_MACHINES)):
        newest = key_file(operator, folder)
        operator.run(f"sed -i '2,$d' {newest}\nfind {folder} -name 'data-*.key' ! -path {newest} -delete")


def test_a_cluster_is_encrypted_replaces_a_machine_changes_its_key_and_becomes_plain(operator):
    operator.copy_as_told(operator.follow("init prod --node"))
    operator.start(*FIRST_HOSTS)
    operator.wait_for(FIRST_HOSTS)
    operator.run(f"cloudctl put {SECRET_NAME} hunter2")
    assert len(plain_machines(operator)) >= 2
    first_id = use_new_key(operator, FIRST_HOSTS)

    operator.stop("10.0.0.2", "KILL")
    operator.run("rm -r 10.0.0.2")
    operator.copy_as_told(operator.follow("--move node2=10.0.0.8"))
    operator.start("10.0.0.8")
    hosts = ["10.0.0.1", "10.0.0.3", "10.0.0.8"]
    operator.wait_for(hosts)
    assert f"Data keys: {first_id} (node1, node2, node3)." in operator.run("cloudctl status")
    assert plain_machines(operator) == []

    operator.run("cp prod/node1/node.yaml outdated.yaml")
    assert use_new_key(operator, hosts) != first_id
    operator.run("cp outdated.yaml 10.0.0.1/node.yaml")
    operator.run("until cloudctl status --check 2>&1 | grep 'has failed: node1 could not start'; do sleep 0.5; done")
    metrics = operator.run("curl -sS --cacert prod/client/ca.pem https://10.0.0.1:9001/metrics | grep reload_failed")
    assert 'credentials_reload_failed{setting="data_key_file"} 1' in metrics
    operator.run("cp prod/node1/node.yaml 10.0.0.1")
    drop_old_keys(operator, hosts)
    operator.wait_for(hosts)

    operator.run(f"sed -i '1i plain' {key_file(operator, '10.0.0.8')}")
    for step in ("true", "sed -i /data_key_file/d 10.0.0.8/node.yaml"):
        operator.run(step)
        operator.stop("10.0.0.8")
        operator.start("10.0.0.8")
        operator.wait_for(hosts)
    status = operator.run("cloudctl status")
    assert "plain (node2)" in status and "Not encrypted, unlike other members: node2." in status
    assert plain_machines(operator) == ["10.0.0.8"]
    assert operator.run(f"cloudctl get {SECRET_NAME} | cat").strip() == "hunter2"
