"""Takes the cluster of ``docs/production.md`` through ``docs/maintenance.md`` and ``docs/backups.md``.

The same cluster goes through an upgrade, new tokens, a new CA and a restore, as the other guides
describe them. Four ``applications`` run all the while. A second cluster is behind nginx, and is
rebuilt on new addresses.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.releases.sources import RELEASES, NoHistory, unpack
from tests.shipped.guides.answering import answering
from tests.shipped.guides.applications import KEYS
from tests.shipped.guides.nginx import CONFIGS, program, whole_config
from tests.shipped.guides.production_operator import (
    ALIAS,
    BACKUP,
    CURL_OPTIONS,
    FIRST_HOSTS,
    FIRST_MACHINES,
    ProductionOperator,
    operator_in,
)
from tests.support import document

NEW_HOSTS = ["10.0.1.1", "10.0.1.2", "10.0.1.3"]

INSTANCES = ("proxied", "direct")
"""The client folders of the service behind nginx."""


def start_last_release_and_upgrade(operator: ProductionOperator) -> None:
    release = list(RELEASES)[-1]
    try:
        unpack(release, operator.terminal.folder / "last-release")
    except NoHistory as error:
        pytest.skip(str(error))
    printed = operator.follow("init prod --node")
    operator.copy_as_told(printed)
    operator.start(*FIRST_HOSTS, variables='PYTHONPATH="$PWD/last-release"')
    operator.run('export MINICLOUD_CLIENT="$PWD/prod/client"')
    operator.wait_for(FIRST_HOSTS)
    assert f'"version":"{release}.' in operator.run(f"curl -sS {CURL_OPTIONS} https://10.0.0.1:9001/raft/status")
    operator.applications.install()
    operator.copy_as_told(printed)
    operator.restart_one_at_a_time(FIRST_HOSTS)
    operator.applications.check("upgraded")


def set_up_backups(operator: ProductionOperator) -> str:
    """Connect to the cluster. Return the command for the nightly backup."""
    assert "blue" in operator.follow("cloudctl put color blue").partition("color: created")[2]
    operator.install_backup_job()
    return operator.cron_job("0 3 * * *")


def run_a_nightly_job(operator: ProductionOperator) -> None:
    (nightly,) = (block.text for block in document.blocks("docs/locks.md") if block.language == "crontab")
    nightly = document.cron_commands(nightly).replace("/opt/minicloud/bin/", "")
    nightly = nightly.replace("/etc/report-client", "prod/client").replace("/usr/local/bin/report", "echo ran")
    assert operator.run(nightly * 2).split() == ["ran"]
    # On a slow machine, the lock could otherwise expire before the backup, or after it.
    operator.run("cloudctl delete nightly")


def replace_tokens(operator: ProductionOperator) -> None:
    """Replace that of the applications, and then the administrator's."""
    section = document.prose("docs/security.md").partition("# Rotate a token\n")[2].partition("\n#")[0]
    (rotate,) = re.findall(r"`(cloudctl token [^`]+)`", section)
    operator.run(rotate.replace("24h", "1s") + "\nsleep 1")
    operator.applications.check("new-token")

    section = document.prose("docs/credentials.md").partition("# Rotate the shared token or the cluster secret\n")[2]
    make_token = re.findall(r"`(python [^`]+)`", section)[0]
    copy = "\n".join(f"cp prod/{name}/token {host}" for name, host in FIRST_MACHINES.items())
    operator.run(f"{make_token} > new-token\ncp prod/client/token old-token")
    with operator.until_reloaded(FIRST_HOSTS, "token"):
        operator.run(f"tee -a prod/node?/token < new-token\n{copy}")
    operator.run("cp new-token prod/client/token")
    operator.run("cloudctl --token-file old-token token list\ncloudctl token list")
    with operator.until_reloaded(FIRST_HOSTS, "token"):
        operator.run(f"sed -i 1d prod/node?/token\n{copy}")
    operator.run("! cloudctl --token-file old-token token list")
    operator.applications.check("new-administrator")


def change_ca(operator: ProductionOperator) -> None:
    """Follow "Change the CA" in ``docs/maintenance.md``."""
    operator.run("cloudctl init new " + " ".join(f"--node {name}={host}" for name, host in FIRST_MACHINES.items()))
    trusted = "10.0.0.?/ca.pem *-client/ca.pem prod/client/ca.pem"
    with operator.until_reloaded(FIRST_HOSTS, "ca.pem"):
        operator.run(f"tee -a {trusted} < new/client/ca.pem")
    with operator.until_reloaded(FIRST_HOSTS, "https.pem", "peer.pem"):
        for name, host in FIRST_MACHINES.items():
            operator.run(f"cp new/{name}/https*.pem new/{name}/peer*.pem {host}")
    with operator.until_reloaded(FIRST_HOSTS, "ca.pem"):
        operator.run(f"tee {trusted} < new/client/ca.pem")
    operator.run("(cd new && cp --parents */*.pem ../prod)\nrm -r new")
    operator.restart_one_at_a_time(FIRST_HOSTS)  # Only a new connection meets the new certificates.
    operator.applications.check("new-ca")
    operator.applications.wait_for_renewal()


def change(operator: ProductionOperator) -> list[str]:
    """Make each change that the guide has. Return the machines that run in the end."""
    operator.copy_as_told(operator.follow("--add node4=10.0.0.4"))
    operator.start("10.0.0.4")
    operator.check_change(["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"], "added")

    printed = operator.follow("--move node3=10.0.0.7")
    operator.stop("10.0.0.3")
    operator.machine("10.0.0.3").rename(operator.machine("10.0.0.7"))
    operator.copy_as_told(printed)
    operator.start("10.0.0.7")
    operator.check_change(["10.0.0.1", "10.0.0.2", "10.0.0.4", "10.0.0.7"], "moved")
    # With a wrong certificate, no write would reach it as the leader.
    operator.run("cloudctl transfer node3")
    operator.write_through_each(["10.0.0.1", "10.0.0.7"], "moved")

    operator.stop("10.0.0.2", "KILL")
    operator.copy_as_told(operator.follow("--move node2=10.0.0.8"))
    operator.start("10.0.0.8")
    hosts = ["10.0.0.1", "10.0.0.4", "10.0.0.7", "10.0.0.8"]
    operator.check_change(hosts, "replaced")

    operator.copy_as_told(operator.follow(f"--renew --alias {ALIAS}"))
    operator.restart_one_at_a_time(hosts)
    operator.write_through_each(hosts, "aliased", ALIAS)
    operator.applications.check("aliased")

    operator.follow("cloudctl remove node4")
    operator.stop("10.0.0.4")
    hosts.remove("10.0.0.4")
    operator.copy_as_told(operator.follow("--remove node4"))
    operator.check_change(hosts, "removed")

    with operator.until_reloaded(hosts, "https.pem", "peer.pem"):
        operator.copy_as_told(operator.follow("--renew"))
    operator.write_through_each(hosts, "renewed", ALIAS)
    operator.applications.check("renewed")
    return hosts


def restore(operator: ProductionOperator) -> None:
    applications = operator.applications
    applications.check("not-in-backup")
    operator.run(answering("y", f"cloudctl restore {BACKUP} --identity backup.key --replace"))
    for name in ("run", "watch", "mirror"):
        applications.wait_for_value(name, "renewed")
    assert "The lock was lost" in applications.wait_for_end("lock")
    applications.start("lock")
    applications.check("restored")


def rebuild(operator: ProductionOperator, back_up: str) -> None:
    machines = {"node1": "10.0.0.1", "node2": "10.0.0.8", "node3": "10.0.0.7"}
    hosts = list(machines.values())
    old_secret = operator.run("cat prod/node1/secret")
    operator.follow("prod/node1/secret")
    operator.read("--move node1=")  # These machines keep their addresses.
    for name, host in machines.items():
        operator.run(f"cp -r prod/{name} {host}")
        assert operator.run(f"cat {host}/secret") != old_secret
    operator.start(*hosts)
    operator.wait_for(hosts)
    assert "token" in operator.applications.wait_for_end("watch")
    restored = operator.follow("prod/client restore")
    assert "These tokens work again: backup, shop." in restored
    assert "The lock was lost" in operator.applications.wait_for_end("lock")
    operator.applications.start("watch", "lock")
    operator.applications.check("rebuilt")
    operator.run(back_up)
    operator.write_through_each(hosts, "rebuilt", ALIAS)
    keys = ["added", "aliased", "color", "moved", "rebuilt", "removed", "renewed", "replaced"]
    assert operator.run("cloudctl list -o plain 2> /dev/null").split() == sorted([*keys, *KEYS, "shop/lock"])
    operator.run("cloudctl put color typo\ncloudctl undo color --yes")
    assert operator.run("cloudctl get color").strip() == "blue"


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[ProductionOperator]:
    with operator_in(tmp_path) as operator:
        yield operator


@pytest.mark.takes_turns
@pytest.mark.thorough
def test_a_cluster_goes_through_every_recipe_of_the_guide_and_keeps_its_keys_and_programs(
    operator: ProductionOperator,
) -> None:
    start_last_release_and_upgrade(operator)
    back_up = set_up_backups(operator)
    run_a_nightly_job(operator)
    replace_tokens(operator)
    change_ca(operator)
    hosts = change(operator)

    operator.run(back_up)
    assert f": {7 + len(KEYS) + 1} keys and 2 tokens" in operator.follow("--verify"), (
        "the operator's keys, the applications', and the lock"
    )
    assert "shop/config/step" in operator.practise()
    restore(operator)
    for host in hosts:
        operator.stop(host, "KILL")
    operator.run("rm -r 10.0.0.?")

    rebuild(operator, back_up)
    assert operator.unread_in("docs/maintenance.md") == []
    assert [text for text in operator.unread_in("docs/backups.md") if "standby" not in text] == []


def start_nginx(operator: ProductionOperator, hosts: list[str]) -> None:
    """Start nginx in front of these machines, as ``docs/deployment.md`` says."""
    folder = operator.machine("nginx")
    (https,) = (block.text for block in document.blocks("docs/deployment.md") if block.language == "nginx")
    config = (CONFIGS / "nginx.conf").read_text(encoding="utf-8")
    config = config.replace("proxy_pass http://", "proxy_pass https://")
    config = config.replace("listen 80;", https.replace("/etc/nginx/minicloud", str(folder)))
    for example, host in zip(FIRST_HOSTS, hosts, strict=True):
        config = config.replace(example, host)
    # In the namespace, root is the only user.
    (folder / "nginx.conf").write_text("user root;\n" + whole_config(folder, config), encoding="utf-8")
    operator.run(f"({program('nginx')} -p {folder} -e stderr -c nginx.conf >> nginx.log 2>&1 & echo $! > nginx.pid)")


def start_behind_nginx(operator: ProductionOperator) -> None:
    operator.run(f"echo '127.0.0.1 localhost {ALIAS}' > hosts\nmount --bind hosts /etc/hosts")
    init = operator.read("init prod --node").block.text.strip()
    operator.copy_as_told(operator.run(f"{init} --alias {ALIAS}"))
    operator.start(*FIRST_HOSTS)
    operator.run("mkdir nginx\ncp prod/node1/ca.pem prod/node1/https*.pem nginx")
    start_nginx(operator, FIRST_HOSTS)
    operator.run(f'echo https://{ALIAS} > prod/client/servers\nexport MINICLOUD_CLIENT="$PWD/prod/client"')
    operator.wait_for(FIRST_HOSTS)


def name_nodes_directly(operator: ProductionOperator, hosts: list[str]) -> None:
    (operator.terminal.folder / "direct/servers").write_text("".join(f"https://{host}:9001\n" for host in hosts))


def start_service(operator: ProductionOperator) -> None:
    """Start one instance that goes through nginx, and one that knows the nodes' addresses."""
    operator.run("cloudctl put shop/config/step in-backup")
    operator.run("cloudctl token create shop --read-prefix shop/ --prefix rollout/shop/ --to proxied")
    operator.run("cp -r proxied direct")
    name_nodes_directly(operator, FIRST_HOSTS)
    for name in INSTANCES:
        server = f"sh -c 'echo $STEP > {name}.seen; exec sleep 3600'"
        instance = f"unset MINICLOUD_CLIENT; cloudctl --client {name} run shop/config/ --service shop -- {server}"
        operator.run(f"( ({instance}; echo $? > {name}.status) < /dev/null > {name}.log 2>&1 & )")
    wait_for_service(operator, "in-backup")


def wait_for_service(operator: ProductionOperator, step: str) -> None:
    for name in INSTANCES:
        operator.applications.wait_for_value(name, step)
    operator.run("cloudctl rollout shop --wait 2m --expect 2")


@pytest.mark.thorough
def test_behind_nginx_a_practice_changes_nothing_and_a_service_outlives_a_rebuild_elsewhere(
    operator: ProductionOperator,
) -> None:
    start_behind_nginx(operator)
    start_service(operator)
    back_up = set_up_backups(operator)
    operator.run(back_up)
    assert int(operator.run("cat minicloud.prom").split()[-1]) > 0
    operator.follow("--verify")

    operator.run("cloudctl put color newer")
    history = operator.run("cloudctl history color -o json")
    assert "shop/config/step" in operator.practise()
    assert operator.run("cloudctl history color -o json") == history
    assert operator.run("cloudctl get color").strip() == "newer"

    for host in FIRST_HOSTS:
        operator.stop(host, "KILL")
        operator.run(f"rm -r {host}\nip address delete {host}/32 dev lo")
    for host in NEW_HOSTS:
        operator.run(f"ip address add {host}/32 dev lo")
    operator.follow("prod/node1/secret")
    printed = operator.follow("--move node1=")
    assert f"still lists https://{ALIAS}" in printed
    operator.copy_as_told(printed)
    operator.start(*NEW_HOSTS)
    operator.stop("nginx")
    start_nginx(operator, NEW_HOSTS)
    name_nodes_directly(operator, NEW_HOSTS)
    operator.wait_for(NEW_HOSTS)
    assert "keys restored" in operator.follow("prod/client restore")
    assert operator.run("cloudctl get color").strip() == "blue"

    operator.run("cloudctl put shop/config/step rebuilt")
    wait_for_service(operator, "rebuilt")
    operator.run(back_up)
