"""``cloudctl dev`` avoids the traps of Windows.

Wine binds ports as Linux does, so a stand-in follows the rules in Microsoft's "Using SO_REUSEADDR
and SO_EXCLUSIVEADDRUSE": without those options, only the very same address is in use.
"""

import errno
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from minicloud.cli import local_cluster
from tests.support.synced_folders import enter_synced_folder


@pytest.fixture(autouse=True)
def refusals(monkeypatch: pytest.MonkeyPatch) -> dict[tuple[str, int], OSError]:
    """The addresses that cannot be bound, with their errors. No node is started."""
    errors = {}

    def try_bind(_family, host, port):
        if (host, port) in errors:
            raise errors[host, port]

    monkeypatch.setattr(local_cluster, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(local_cluster, "_try_bind", try_bind)
    monkeypatch.setattr(local_cluster, "run", Mock())
    return errors


@pytest.mark.parametrize(("host", "port"), [("0.0.0.0", 9001), ("0.0.0.0", 9013), ("::", 9002)])
def test_it_does_not_take_the_clients_of_a_listener_on_all_addresses(cloudctl, refusals, host, port):
    refusals[host, port] = OSError(errno.EADDRINUSE, "in use")
    done = cloudctl("dev")
    assert done.status == 1
    assert f"port {port} is in use" in done.err
    local_cluster.run.assert_not_called()


def test_it_starts_without_ipv6(cloudctl, refusals):
    refusals["::", 9001] = OSError(errno.EAFNOSUPPORT, "not supported")
    assert cloudctl("dev").status == 0


def test_it_explains_a_reserved_port(cloudctl, refusals):
    denied = OSError(errno.EACCES, "forbidden")
    denied.winerror = 10013
    refusals["127.0.0.1", 9001] = denied
    assert "excludedportrange" in cloudctl("dev").err


@pytest.fixture
def clone(tmp_path, monkeypatch):
    """Work in a folder in OneDrive."""
    return enter_synced_folder(tmp_path, monkeypatch)


def test_it_keeps_data_out_of_onedrive_and_finds_it_again(cloudctl, clone, tmp_path):
    assert cloudctl("dev", "--data", "cluster", "--nodes", "5").status == 0
    assert cloudctl("dev", "--data", "cluster").status == 0
    first, second = (call.args for call in local_cluster.run.call_args_list)
    assert first == second
    assert first[0].is_relative_to(tmp_path / "local")
    assert (clone / "cluster").read_text() == f"{first[0]}\n"


def test_it_refuses_a_cluster_that_is_in_onedrive_already(cloudctl, clone):
    (clone / "cluster/node1").mkdir(parents=True)
    done = cloudctl("dev", "--data", "cluster")
    assert done.status == 2
    assert "move it out with this command" in done.err
    local_cluster.run.assert_not_called()
