"""A cluster from ``cloudctl init`` changes, and nobody edits a file."""

import os
import re
import shutil
from collections.abc import Callable
from itertools import count
from pathlib import Path

import pytest
from cryptography import x509

from minicloud.cli.formats import files as output_files
from minicloud.cli.provisioning import authority, folder_changes
from minicloud.client_config.client_folder import read_client_folder
from tests.unit.cli.in_process import Cloudctl
from tests.unit.cli.provisioning.init_folders import THREE, changed, files, started, verify_strictly

pytestmark = pytest.mark.thorough

PROD = Path("prod")

Init = Callable[..., list[str]]


@pytest.fixture
def init(cloudctl: Cloudctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Init:
    """Runs ``init`` on a cluster of three nodes with two aliases, and returns the lines that it prints."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "fsync", lambda _: None)

    def init(*words: str) -> list[str]:
        done = cloudctl("init", "prod", *words)
        assert done.status == 0, done.err
        return done.out.decode().replace(os.sep, "/").splitlines()

    init(*THREE, "--alias", "kv.example.com", "--alias", "10.0.0.100")
    return init


def edit(node: str, old: str, new: str) -> None:
    config = PROD / node / "node.yaml"
    text, replaced = re.subn(old, new, config.read_text())
    assert replaced
    config.write_text(text)


def certified(node: str) -> list[str]:
    certificate = x509.load_pem_x509_certificate((PROD / node / "https.pem").read_bytes())
    return [str(each.value) for each in authority.names_in(certificate)]


def check_cluster(**addresses: str) -> None:
    """Check that the folders are those of these nodes, that each could start, and that all know each other."""
    assert {each.parent.name for each in PROD.glob("*/node.yaml")} == set(addresses)
    urls = {f"https://{each}" for each in addresses.values()}
    assert set(read_client_folder(PROD / "client").servers.split(",")) == urls
    for name, address in addresses.items():
        settings = started(PROD / name)
        assert str(settings.advertise_addr) == address
        assert set(settings.join_url) == urls - {settings.http_base}
        assert len(addresses) / 2 < settings.bootstrap_expect <= len(addresses)


def test_a_moved_node_keeps_its_aliases_and_its_data_and_all_others_learn_of_it(init: Init) -> None:
    (PROD / "node3/data").mkdir()
    (PROD / "node3/data/log").write_text("acknowledged writes")
    before = files(PROD)
    assert init("--move", "node3=kv3.example.com:7001")[2:] == [
        "prod/node1: copy node.yaml to 10.0.0.1.",
        "prod/node2: copy node.yaml to 10.0.0.2.",
        "prod/node3: copy it to kv3.example.com, and open ports 7001 and 7011.",
        "prod/client: copy servers into each copy of this directory.",
        "Stop node3 at the old address before you start it at the new one. The other nodes need no restart.",
    ]
    configs = {f"node{n}/node.yaml" for n in (1, 2, 3)}
    assert changed(before, PROD) == configs | {"node3/https.pem", "node3/peer.pem", "client/servers"}
    check_cluster(node1="10.0.0.1:9001", node2="10.0.0.2:9001", node3="kv3.example.com:7001")
    assert certified("node3") == ["kv3.example.com", "kv.example.com", "10.0.0.100"]
    verify_strictly(PROD / "node3", "kv3.example.com", PROD / "client/ca.pem")

    init("--move", "node3=10.0.0.7")
    moved = started(PROD / "node3")
    assert [str(each) for each in (moved.listen_addr, moved.advertise_addr)] == ["10.0.0.7:7001"] * 2
    assert [str(each) for each in (moved.raft_listen_addr, moved.raft_addr)] == ["10.0.0.7:7011"] * 2


@pytest.mark.parametrize(("host", "everywhere"), [("10.0.0.7", "0.0.0.0"), ("[FD00:0::7]", "::")])
def test_a_moved_node_keeps_the_ports_of_the_user_and_listens_for_its_new_kind_of_address(
    init: Init, host: str, everywhere: str
) -> None:
    edit("node3", r"\nlisten_addr: .*", "\nlisten_addr: 0.0.0.0:8001")
    edit("node3", r"raft_listen_addr: .*", "raft_listen_addr: 0.0.0.0:8002")
    edit("node3", r"raft_addr: .*", "raft_addr: 10.0.0.3:7000")
    assert "open ports 9001 and 7000." in "".join(init("--move", f"node3={host}"))
    moved = started(PROD / "node3")
    addresses = (moved.listen_addr, moved.raft_listen_addr, moved.advertise_addr, moved.raft_addr)
    assert [each.port for each in addresses] == [8001, 8002, 9001, 7000]
    assert (moved.listen_addr.host, moved.raft_listen_addr.host) == (everywhere, everywhere)


def test_a_missing_folder_is_pointed_out_because_its_node_may_still_be_a_member(init: Init) -> None:
    """With the new config and an empty disk, node1 would create a second cluster."""
    for node in ("node2", "node3"):
        (PROD / node).rename(node)
    (warning,) = (line for line in init("--renew") if line.startswith("Warning"))
    assert "no directory for https://10.0.0.2:9001 and https://10.0.0.3:9001" in warning
    for node in ("node2", "node3"):
        Path(node).rename(PROD / node)
    assert "Warning" not in "".join([*init("--renew"), *init("--move", "node2=10.0.0.8"), *init("--remove", "node3")])
    check_cluster(node1="10.0.0.1:9001", node2="10.0.0.8:9001")


def test_two_nodes_can_swap_their_machines(init: Init) -> None:
    init("--move", "node1=10.0.0.2", "--move", "node2=10.0.0.1")
    check_cluster(node1="10.0.0.2:9001", node2="10.0.0.1:9001", node3="10.0.0.3:9001")


def test_a_removed_node_is_set_aside_with_its_data_however_often_its_name_is_used(init: Init) -> None:
    for content in ("first", "second"):
        (PROD / "node3/data").mkdir()
        (PROD / "node3/data/log").write_text(content)
        assert "If node3 is still a member, run 'cloudctl remove node3', and stop it." in init("--remove", "node3")
        check_cluster(node1="10.0.0.1:9001", node2="10.0.0.2:9001")
        init("--add", "node3=10.0.0.9")
    assert sorted(each.read_text() for each in PROD.glob("_removed/*/data/log")) == ["first", "second"]


def test_a_cluster_can_be_rebuilt_after_all_its_first_nodes_have_gone(init: Init) -> None:
    init(*(f"--add=node{n}=10.0.0.{n}" for n in (4, 5, 6, 7)))
    check_cluster(**{f"node{n}": f"10.0.0.{n}:9001" for n in range(1, 8)})
    init(*(f"--remove=node{n}" for n in range(1, 7)))
    check_cluster(node7="10.0.0.7:9001")


def test_an_alias_comes_later_and_stays(init: Init) -> None:
    lines = init("--renew", "--alias", "New.example.com", "--alias", "10.0.0.200")
    assert "prod/node2: copy node.yaml, https.pem and peer.pem to 10.0.0.2." in lines
    assert lines[-1] == "Then restart node1, node2 and node3, one at a time, for the new allowed_hosts."
    assert init("--renew", "--alias", "new.example.com")[-1].endswith("need no restart.")
    init("--add", "node4=10.0.0.4")
    for node in ("node2", "node4"):
        assert started(PROD / node).allowed_hosts == ("kv.example.com", "new.example.com")
        assert certified(node)[1:] == ["kv.example.com", "10.0.0.100", "new.example.com", "10.0.0.200"]


def test_renewing_fixes_what_was_changed_by_hand(init: Init) -> None:
    """An added node was once left out of the others' configs and only ever joined, and a removed one was just deleted."""
    before = {node: (PROD / node / "node.yaml").read_bytes() for node in ("node1", "node2", "node3")}
    init("--add", "node4=10.0.0.4")
    for node, content in before.items():
        (PROD / node / "node.yaml").write_bytes(content)
    edit("node4", "bootstrap_expect: 4", "bootstrap_expect: 0")
    shutil.rmtree(PROD / "node2")
    edit("node4", r"10\.0\.0\.4", "10.0.0.8")
    edit("node4", r"allowed_hosts: .*", "allowed_hosts: kv.example.com, mine.example.com, no_certificate")
    init("--renew")
    check_cluster(node1="10.0.0.1:9001", node3="10.0.0.3:9001", node4="10.0.0.8:9001")
    assert certified("node4") == ["10.0.0.8", "kv.example.com", "10.0.0.100", "mine.example.com"]


@pytest.mark.parametrize(("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
def test_the_settings_and_comments_of_the_user_stay(init: Init, encoding: str, newline: str) -> None:
    edit(
        "node3",
        r"join_url: .*",
        "join_url:\n- https://10.0.0.1:9001\n- https://kv.example.com  # für alle Fälle\n\n# ours",
    )
    edit("node3", r"bootstrap_expect: 3\n", "max_store_bytes: 2GiB\n")
    edit("node3", r"\nlisten_addr: .*", "\nlisten_addr: 0.0.0.0:9001  # NAT")
    config = PROD / "node3/node.yaml"
    config.write_text(config.read_text(), encoding=encoding, newline=newline)
    (PROD / "client/servers").write_text("# ours\nhttps://10.0.0.3:9001, https://10.0.0.1:9001\nhttps://tunnel:1\n")
    init("--move", "node3=10.0.0.7")
    settings = started(PROD / "node3")
    assert settings.join_url == ("https://10.0.0.1:9001", "https://10.0.0.2:9001", "https://kv.example.com")
    assert (settings.max_store_bytes, settings.bootstrap_expect, settings.listen_addr.host) == (2**31, 3, "0.0.0.0")
    text = config.read_bytes().decode()
    assert re.findall(r"# (NAT|für alle Fälle|ours)", text) == ["NAT", "für alle Fälle", "ours"]
    assert (PROD / "client/servers").read_text().splitlines() == [
        "# ours",
        "https://10.0.0.1:9001",
        "https://tunnel:1",
        "https://10.0.0.2:9001",
        "https://10.0.0.7:9001",
    ]


@pytest.mark.parametrize("balancer", ["https://kv.example.com", "https://not-an-alias:8443"])
@pytest.mark.parametrize("node", ["", "https://10.0.0.3:9001"])
def test_init_says_that_it_leaves_a_load_balancer(init: Init, cloudctl: Cloudctl, balancer: str, node: str) -> None:
    assert cloudctl("init", "prod", "--move", "node2=10.0.0.8").err == ""
    (PROD / "client/servers").write_text(f"{balancer}\n{node}\n")
    assert f"still lists {balancer}. A load balancer" in cloudctl("init", "prod", "--move", "node3=10.0.0.7").err


def test_clients_that_know_only_the_load_balancer_stay_with_it(init: Init) -> None:
    (PROD / "client/servers").write_text("https://kv.example.com\n")
    init("--add", "node4=10.0.0.4")
    assert read_client_folder(PROD / "client").servers == "https://kv.example.com"


@pytest.mark.parametrize(
    ("old", "new", "is_renewed"),
    [
        (r"advertise_addr: .*", "advertise_addr: ${HOST}:9001", True),
        (r"node_id: .*", "node_id: node1", True),
        (r"join_url: (.*)", r"join_url: &urls \1\nother: *urls", True),
        (r"(?s).*", "[: nonsense", False),
    ],
    ids=["a variable", "a copy", "an anchor", "no YAML"],
)
def test_a_config_that_cannot_be_changed_safely_stops_a_move(
    init: Init, cloudctl: Cloudctl, old: str, new: str, is_renewed: bool
) -> None:
    edit("node2", old, new)
    before = files(PROD)
    assert cloudctl("init", "prod", "--move", "node3=10.0.0.7").status != 0
    assert files(PROD) == before
    assert (cloudctl("init", "prod", "--renew").status == 0) == is_renewed
    assert certified("node2")[0] == "10.0.0.2"


class Killed(BaseException):
    """Stands for SIGKILL: after it, the process changes no file."""


def run_until_killed(cloudctl: Cloudctl, words: list[str], steps: int) -> bool:
    """Run ``init`` for that many changes to the file system. Return whether it was killed before its end."""
    taken = count(1)

    def limited(function: Callable[..., object]) -> Callable[..., object]:
        def step(*arguments: object, **options: object) -> object:
            if next(taken) > steps:
                raise Killed
            return function(*arguments, **options)

        return step

    with pytest.MonkeyPatch.context() as patch:
        for name in ("mkdir", "rename", "replace", "rmdir", "unlink"):
            patch.setattr(os, name, limited(getattr(os, name)))
        try:
            cloudctl("init", "prod", *words)
        except Killed:
            return True
    return False


CHANGES = {
    "create": (["--node=node1=10.0.0.1"], {"node1": 1}),
    "add": (["--add=node4=10.0.0.4"], {"node1": 1, "node2": 2, "node3": 3, "node4": 4}),
    "move": (["--move=node3=10.0.0.7"], {"node1": 1, "node2": 2, "node3": 7}),
    "remove": (["--remove=node3"], {"node1": 1, "node2": 2}),
}
"""The options of each change, and the last number of each node's address afterwards."""


@pytest.mark.sampled("change")
@pytest.mark.parametrize("change", CHANGES)
def test_after_a_kill_at_any_step_the_same_command_finishes_the_change_and_leaves_no_keys(
    init: Init, cloudctl: Cloudctl, change: str
) -> None:
    words, hosts = CHANGES[change]
    original = PROD.rename("original")
    refused_after = []
    for steps in count():
        shutil.rmtree(PROD, ignore_errors=True)
        if not words[0].startswith("--node"):
            shutil.copytree(original, PROD)
        if not run_until_killed(cloudctl, words, steps):
            break
        if cloudctl("init", "prod", *words).status != 0:
            refused_after.append(steps)
        check_cluster(**{name: f"10.0.0.{number}:9001" for name, number in hosts.items()})
        assert {each.name for each in PROD.iterdir()} - {"_removed"} == {".gitignore", "ca", "client", *hosts}
        assert list(PROD.rglob("*.part")) == []
    assert steps > 10
    assert refused_after in ([], [steps - 1]), "only when nothing but an empty staging folder was left"


def test_another_command_finishes_an_interrupted_one_first_and_says_so(
    init: Init, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    create = output_files.create_private

    def fail_at_node2(path: str) -> int:
        if Path(path).parent.samefile(PROD / "node2"):
            raise PermissionError(13, "Permission denied", path)
        return create(path)

    with monkeypatch.context() as patch:
        patch.setattr(output_files, "create_private", fail_at_node2)
        assert "The change is not finished" in cloudctl("init", "prod", "--add", "node4=10.0.0.4").err
    assert "Start node4." in cloudctl("init", "prod", "--remove", "node3").err
    check_cluster(node1="10.0.0.1:9001", node2="10.0.0.2:9001", node4="10.0.0.4:9001")


def test_keys_that_a_killed_run_has_left_are_deleted_but_no_data(init: Init) -> None:
    shutil.copytree(PROD / "node1", PROD / ".init-0123abcd/node4")
    (PROD / ".init-0123abcd/node4/data").mkdir()
    (PROD / ".init-0123abcd/node4/data/log").write_text("acknowledged writes")
    init("--renew")
    assert [each.name for each in PROD.glob(".init-*/**/*") if each.is_file()] == ["log"]


def test_of_two_runs_at_once_the_earlier_one_fails(
    init: Init, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its configs would lack the other's node."""
    stage = folder_changes._stage

    def let_another_run_first(*arguments: object) -> None:
        monkeypatch.setattr(folder_changes, "_stage", stage)
        init("--add", "node5=10.0.0.5")
        stage(*arguments)

    monkeypatch.setattr(folder_changes, "_stage", let_another_run_first)
    assert cloudctl("init", "prod", "--add", "node4=10.0.0.4").status == 1
    check_cluster(**{f"node{n}": f"10.0.0.{n}:9001" for n in (1, 2, 3, 5)})


def test_an_added_node_gets_the_settings_that_all_others_share(init: Init) -> None:
    for node in ("node1", "node2", "node3"):
        edit(node, "auth_reads: true\n", "max_value_bytes: 4MiB\nelection_timeout_ms: [2000, 3000]\n")
        edit(node, "follower_writes: forward", "follower_writes: redirect")
    edit("node2", "data_dir: data", "data_dir: elsewhere")
    lines = init("--add", "node4=10.0.0.4")
    settings = started(PROD / "node4")
    assert (settings.max_value_bytes, settings.election_timeout_ms) == (4 * 2**20, (2000, 3000))
    assert (settings.follower_writes, settings.auth_reads) == ("redirect", None)
    assert (settings.node_id, settings.data_dir.name) == ("node4", "data")
    assert lines[1:4] == [
        "prod/node4/node.yaml: has follower_writes, max_value_bytes and election_timeout_ms as on the other nodes.",
        "prod/node4/node.yaml: leaves out auth_reads, as the other nodes do.",
        "Warning: prod/node4/node.yaml differs from another node in data_dir. Check that first.",
    ]


def test_a_new_node_gets_the_files_of_the_issuers(init: Init) -> None:
    issuers = "jwt_issuers:\n  - issuer: a\n    audience: kv\n    keys_file: ./keys.json\n"
    issuers += "  - issuer: https://b.test\n    audience: kv\n    ca_file: b.pem\n"
    for node in ("node1", "node2", "node3"):
        edit(node, "auth_reads: true\n", "auth_reads: true\n" + issuers)
        (PROD / node / "keys.json").write_text('{"keys": []}')
        shutil.copy(PROD / node / "ca.pem", PROD / node / "b.pem")
    init("--add", "node4=10.0.0.4")
    first, second = started(PROD / "node4").jwt_issuers
    assert (first.keys_file.read_text(), second.ca_file) == ('{"keys": []}', (PROD / "node4/b.pem").absolute())


def test_a_renewal_that_renews_nothing_says_so(init: Init, cloudctl: Cloudctl) -> None:
    assert cloudctl("init", "other", *THREE).status == 0
    shutil.copytree("other/ca", PROD / "ca", dirs_exist_ok=True)
    before = files(PROD)
    lines = init("--renew")
    assert changed(before, PROD) == set()
    assert lines[-1].startswith("Warning: no certificate was renewed")
    assert not any("reload" in line for line in lines)


@pytest.mark.skipif(os.name == "nt", reason="needs POSIX")
def test_a_renewed_certificate_is_readable_and_a_changed_config_is_not(init: Init) -> None:
    init("--renew", "--alias", "new.example.com")
    assert [(PROD / "node1" / name).stat().st_mode & 0o777 for name in ("https.pem", "node.yaml")] == [0o644, 0o600]
