"""``cloudctl token`` and the client's methods for tokens, with the real routes of scripted nodes."""

import json
from datetime import datetime

import pytest
from twisted.internet.defer import succeed

from minicloud.client import Conflict, NotFound, Unauthorized
from minicloud.node.errors import ProposalUnresolved
from minicloud.web.route_config import WebSettings
from tests.support.scripted_servers import Network
from tests.support.servers import make_server
from tests.support.stand_in import StandInCluster
from tests.unit.cli.in_process import SERVER, Cloudctl
from tests.unit.cli.real_routes import simulated_cluster

ADMIN = "of-the-administrator"


def serve(network: Network, auth_token: str) -> StandInCluster:
    cluster = StandInCluster()
    for member in cluster.members:
        settings = WebSettings(member.http_addr, auth_token=auth_token, auth_reads=bool(auth_token))
        node, sender = cluster.nodes[member.node_id], network.sender(network.clock)
        network.servers[member.http_addr] = make_server(node, settings, network.clock, sender=sender)
    return cluster


@pytest.fixture
def cluster(network: Network, monkeypatch: pytest.MonkeyPatch, _no_environment: None) -> StandInCluster:
    monkeypatch.setenv("AUTH_TOKEN", ADMIN)
    return serve(network, ADMIN)


def rights_in_list(cloudctl: Cloudctl) -> list[str]:
    return ["\t".join(line.split("\t")[:4]) for line in cloudctl("token", "list").out.decode().splitlines()]


def test_the_output_of_create_is_a_token_file(cluster: StandInCluster, cloudctl: Cloudctl, tmp_path) -> None:
    created = cloudctl("token", "create", "shop", "--prefix", "a/", "--prefix", "b/", "--ttl", "1h")
    assert (created.status, created.err) == (0, "shop: created. Keep the secret: it cannot be shown again.\n")
    (tmp_path / "token").write_bytes(created.out)
    own = ("--token-file", str(tmp_path / "token"))
    assert cloudctl("put", "b/1", "x", *own).status == 0
    for refused in (cloudctl("put", "c/1", "x", *own), cloudctl("list", *own), cloudctl("token", *own, "list")):
        assert (refused.status, refused.out) == (1, b"")
        assert refused.err.startswith("cloudctl: The token 'shop' may not ")
    assert cloudctl("token", "revoke", "shop").out.strip() == b"shop: revoked"
    assert "was revoked" in cloudctl("get", "b/1", *own).err


@pytest.mark.parametrize(
    "words",
    [
        ("create", "new", "--prefix", "shop/*"),
        ("create", "new", "--read-prefix", "*/shop/"),
        ("edit", "old", "--add-prefix", "shop/*/"),
        ("edit", "old", "--add-read-prefix", "*"),
    ],
)
def test_a_prefix_is_no_pattern(cluster: StandInCluster, cloudctl: Cloudctl, words) -> None:
    cloudctl("token", "create", "old", "--prefix", "a/")
    refused = cloudctl("token", *words)
    assert (refused.status, "prefixes are not patterns" in refused.err, "--raw-prefix" in refused.err) == (
        2,
        True,
        True,
    )
    assert rights_in_list(cloudctl)[1:] == ["old\tread, write\ta/\tnever"]


@pytest.mark.medium
def test_a_prefix_with_a_star_can_be_forced_and_removed(
    network: Network, monkeypatch: pytest.MonkeyPatch, cloudctl: Cloudctl
) -> None:
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    assert cloudctl("token", "create", "app", "--prefix", "a/*", "--raw-prefix").status == 0
    assert cloudctl("token", "edit", "app", "--add-prefix", "b/*", "--raw-prefix").status == 0
    assert cloudctl("token", "edit", "app", "--remove-prefix", "a/*").out.strip() == b"app: read, write; b/*"


def test_the_try_of_an_open_read_does_not_use_the_token_file(
    cluster: StandInCluster, cloudctl: Cloudctl, tmp_path
) -> None:
    (tmp_path / "token").write_text(ADMIN)
    created = cloudctl("token", "create", "shop", "--prefix", "a/", "--token-file", str(tmp_path / "token"))
    assert created.status == 0
    assert "auth_reads" not in created.err


def test_the_list_has_the_rights_and_no_secret(cluster: StandInCluster, cloudctl: Cloudctl) -> None:
    cloudctl("token", "create", "shop", "--prefix", "a/", "--prefix", "b/", "--ttl", "1h")
    created = json.loads(cloudctl("token", "create", "audit", "--all-keys", "--read-only", "-o", "json").out)
    assert rights_in_list(cloudctl) == [
        "name\trights\tprefixes\texpires in at most",
        "audit\tread\t(all keys)\tnever",
        "shop\tread, write\ta/ b/\t1h 0m",
    ]
    assert created.pop("token").startswith("mc_")
    assert json.loads(cloudctl("-o", "json", "token", "list").out)["tokens"][0].items() >= created.items()


def test_a_token_reads_some_prefixes_and_writes_others(cluster: StandInCluster, cloudctl: Cloudctl, tmp_path) -> None:
    created = cloudctl("token", "create", "shop", "--prefix", "run/", "--read-prefix", "a/", "--read-prefix", "b/")
    (tmp_path / "token").write_bytes(created.out)
    own = ("--token-file", str(tmp_path / "token"))
    cloudctl("put", "b/1", "setting")
    assert cloudctl("get", "b/1", *own).out == b"setting"
    assert cloudctl("put", "run/1", "x", *own).status == 0
    assert "only read those that begin with 'a/' or 'b/'" in cloudctl("put", "b/1", "x", *own).err
    cloudctl("token", "create", "viewer", "--read-prefix", "a/")
    cloudctl("token", "create", "nightly", "--backup")
    assert rights_in_list(cloudctl)[1:] == [
        "nightly\tread, backup\t(all keys)\tnever",
        "shop\tread, write\trun/ (read only: a/ b/)\tnever",
        "viewer\tread\ta/\tnever",
    ]


def test_rights_that_would_not_be_as_meant_are_refused_or_named(cluster: StandInCluster, cloudctl: Cloudctl) -> None:
    assert cloudctl("token", "create", "a", "--prefix", "a/", "--read-prefix", "").status == 2
    assert cloudctl("token", "create", "a", "--backup", "--prefix", "a/").status == 2
    covered = cloudctl("token", "create", "a", "--prefix", "shop/", "--read-prefix", "shop/config/")
    assert (covered.status, covered.out) == (1, b"")
    assert "could still write 'shop/config/'" in covered.err


def test_a_token_for_one_lock_is_told_what_to_add(cluster: StandInCluster, cloudctl: Cloudctl) -> None:
    create = ("token", "create", "nightly", "--prefix", "jobs/nightly")
    advice = cloudctl(*create).err
    assert "one key or lock" in advice and "add --raw-prefix" in advice and "upgrade" not in advice
    assert cloudctl(*create, "--raw-prefix").status == 0


@pytest.mark.parametrize("argument", ["prefixes", "read_prefixes"])
def test_the_client_refuses_an_empty_list_of_prefixes(network: Network, argument: str) -> None:
    with pytest.raises(ValueError, match=f"^{argument}: the list is empty"):
        network.result(network.client(SERVER).create_token("new", **{argument: iter([])}))


@pytest.mark.parametrize(
    "options",
    ["", "--read-only --ttl 1h", "--issuer i --subject s", "--all-keys --prefix a/", "--all-keys --read-prefix a/"],
)
def test_cloudctl_creates_a_token_for_all_keys_only_if_told(cloudctl: Cloudctl, tmp_path, options: str) -> None:
    refused = cloudctl("token", "create", "new", "--to", str(tmp_path / "client"), *options.split())
    assert (refused.status, "--all-keys" in refused.err, (tmp_path / "client").exists()) == (2, True, False)


@pytest.mark.parametrize(
    "rights",
    [
        {},
        {"read_only": True, "prefixes": None},
        {"issuer": "i", "subject": "s"},
        {"all_keys": True, "prefixes": []},
        {"all_keys": True, "prefixes": "a/"},
        {"all_keys": True, "read_prefixes": "a/"},
    ],
)
def test_the_client_creates_a_token_for_all_keys_only_if_told(network: Network, rights: dict) -> None:
    with pytest.raises(ValueError, match="all_keys=True"):
        network.result(network.client(SERVER).create_token("new", **rights))


@pytest.mark.medium
def test_a_token_is_edited_rotated_and_listed(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, tmp_path, _no_environment: None
) -> None:
    def edit(*words: str) -> str:
        return cloudctl("token", "edit", "shop", *words).out.decode().strip()

    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    cloudctl("token", "create", "shop", "--prefix", "a/")
    assert (
        edit("--add-prefix", "b/", "--add-read-prefix", "c", "--raw-prefix")
        == "shop: read, write; a/ b/ (read only: c)"
    )
    assert edit("--remove-prefix", "a/", "--read-only") == "shop: read; b/ c"
    assert edit("--read-write") == "shop: read, write; b/ (read only: c)"
    for words in (("edit", "shop"), ("edit", "shop", "--read-only", "--read-write"), ("rotate", "shop")):
        assert cloudctl("token", *words).status == 2

    rotated = cloudctl("token", "rotate", "shop", "--grace", "2h", "--ttl", "1d")
    assert "The earlier secrets end within 2h 0m. The token expires in 1d 0h." in rotated.err
    (tmp_path / "token").write_bytes(rotated.out)
    assert cloudctl("token", "list").out.decode().splitlines()[1].split("\t")[5:] == ["never", "2h 0m"]
    assert cloudctl("put", "b/1", "x", "--token-file", str(tmp_path / "token")).status == 0
    assert "have ended" in cloudctl("token", "rotate", "shop", "--grace", "0").err
    created, used, graces = cloudctl("token", "list").out.decode().splitlines()[1].split("\t")[4:]
    assert (datetime.fromisoformat(created) <= datetime.fromisoformat(used), graces) == (True, "-")


def test_mistakes_have_their_exit_status(cluster: StandInCluster, cloudctl: Cloudctl) -> None:
    assert [cloudctl("token", "create", "a", "--all-keys").status for _ in range(2)] == [0, 4]
    assert cloudctl("token", "revoke", "b").status == cloudctl("token", "revoke", "../kv/a").status == 3
    assert cloudctl("token", "create", "b", "--prefix", "").status == cloudctl("token").status == 2
    assert cloudctl("token", "create", "a b", "--all-keys").status == 1
    cluster.nodes["node1"].script += [succeed(None), ProposalUnresolved()]  # The first step is the ping.
    unknown = cloudctl("token", "create", "c", "--all-keys")
    assert (unknown.status, unknown.out) == (6, b"")
    assert "rotate it, with a grace period of 0" in unknown.err


def test_without_auth_token_there_is_nothing_to_guard(network: Network, cloudctl: Cloudctl) -> None:
    serve(network, "")
    assert "Set auth_token on all nodes first" in cloudctl("token", "create", "a", "--all-keys").err


def test_the_client_manages_tokens(network: Network, cluster: StandInCluster) -> None:
    admin = network.client(SERVER, token=ADMIN)
    created = network.result(admin.create_token("shop", prefixes="shop/", ttl=60))
    assert (created.prefixes, created.read_only, created.expires_in_s) == (("shop/",), False, 60)
    assert created.secret not in repr(created)
    assert [(each.name, each.secret) for each in network.result(admin.tokens())] == [("shop", "")]
    with pytest.raises(Conflict):
        network.result(admin.create_token("shop", all_keys=True))
    with pytest.raises(Unauthorized, check=lambda error: error.problem.document["right"] == "write"):
        network.result(network.client(SERVER, token=created.secret).put("s", b""))
    network.result(admin.revoke_token("shop"))
    with pytest.raises(NotFound):
        network.result(admin.revoke_token("shop"))
