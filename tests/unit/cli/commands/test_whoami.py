"""``whoami``, with the real routes on a simulated cluster."""

import json

import pytest

from tests.support.scripted_servers import document, problem
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster, token_file


def whoami(cloudctl, *options):
    return json.loads(cloudctl("whoami", "-o", "json", *options).out)


@pytest.mark.thorough
@pytest.mark.parametrize("auth_reads", [True, False])
@pytest.mark.parametrize(
    ("rights", "read", "write"),
    [
        ([], [""], [""]),
        (["--backup"], [""], []),
        (["--read-prefix", "shared/"], ["shared/"], []),
        (["--prefix", "shop/", "--read-prefix", "shared/"], ["shop/", "shared/"], ["shop/"]),
    ],
)
def test_only_limits_that_hold_are_named(cloudctl, network, monkeypatch, tmp_path, auth_reads, rights, read, write):
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=auth_reads)
    token = token_file(cloudctl, tmp_path, "shop", *rights)
    expected = {"name": "shop", "read": read if auth_reads else [""], "write": write}
    assert whoami(cloudctl, "--token-file", token) == expected


def test_a_limited_token_is_described_until_it_is_revoked(cloudctl, network, monkeypatch, tmp_path):
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    folder = str(tmp_path / "client")
    cloudctl("token", "create", "shop", "--read-prefix", "a/", "--read-prefix", "b/", "--to", folder)
    described = cloudctl("whoami", "--client", folder).out.decode().splitlines()
    assert described == ["shop", "may read: keys that begin with 'a/' or 'b/'", "may write: nothing"]
    cloudctl("token", "revoke", "shop")
    refused = cloudctl("whoami", "--client", folder)
    assert (refused.status, refused.out) == (1, b"")


@pytest.mark.parametrize(("auth_reads", "read"), [(True, []), (False, [""])])
def test_the_administrator_and_a_user_without_a_token(cloudctl, network, monkeypatch, auth_reads, read):
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=auth_reads)
    assert whoami(cloudctl) == {"name": "(admin)", "read": [""], "write": [""]}
    monkeypatch.delenv("AUTH_TOKEN")
    assert whoami(cloudctl) == {"name": "(anonymous)", "read": read, "write": []}


def test_a_cluster_without_tokens_has_no_administrator(cloudctl, world, monkeypatch):
    assert b"needs no token" in cloudctl("whoami").out
    monkeypatch.setenv("AUTH_TOKEN", "of-another-cluster")
    assert whoami(cloudctl) == {"name": "(anonymous)", "read": [""], "write": [""]}


def test_no_limit_is_claimed_if_the_read_without_a_token_has_no_result(cloudctl, network):
    rights = document({"role": "application", "name": "shop", "prefixes": ["shop/"]})
    network.serve(SERVER, rights, always=problem(503, "overloaded", retryable=True))
    failed = cloudctl("whoami", "--timeout", "1s")
    assert failed.status != 0
    assert failed.out == b""
