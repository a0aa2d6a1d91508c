"""What only Windows can show. ``.ci/run`` runs this file under Wine."""

import ctypes
import re
import sys

import pytest

from minicloud.cli.files import open_output
from tests.harness.processes import CLOUDCTL, run
from tests.process.cluster import NAMES, cluster_in

pytestmark = pytest.mark.skipif(sys.platform != "win32", reason="needs Windows")


def allowed_users(path):
    """Return the users and groups that a file's access list names, such as WD for everybody."""
    advapi32, access_list = ctypes.windll.advapi32, 4
    descriptor, size, text = ctypes.create_string_buffer(4096), ctypes.c_ulong(), ctypes.c_wchar_p()
    assert advapi32.GetFileSecurityW(str(path), access_list, descriptor, len(descriptor), ctypes.byref(size))
    assert advapi32.ConvertSecurityDescriptorToStringSecurityDescriptorW(
        descriptor, 1, access_list, ctypes.byref(text), None
    )
    return set(re.findall(r"\(A;[^)]*;([^;)]+)\)", text.value))


def test_only_its_owner_can_read_a_backup(tmp_path):
    plain, private = tmp_path / "plain", tmp_path / "backup"
    plain.touch()
    private.touch()
    with open_output(str(private)) as file:
        file.write(b"secret\n")
    assert private.read_bytes() == b"secret\n"
    assert len(allowed_users(private) - {"SY"}) == 1, "Wine always adds the system itself"
    assert allowed_users(private) != allowed_users(plain)


def test_three_nodes_keep_their_data_through_a_fail_over_a_restore_and_a_crash_of_all(tmp_path):
    value = bytes(range(256)) + b"\r\n\x1a"
    with cluster_in(tmp_path) as cluster:
        old = cluster.leader()
        cluster.members[old].put("binary", value)
        cluster.kill(old)
        leader = cluster.members[cluster.leader()]
        for words in (("backup", "backup.ndjson"), ("put", "lost", "v"), ("restore", "backup.ndjson", "--yes")):
            done = run(tmp_path, CLOUDCTL, "--server", f"127.0.0.1:{leader.http_port}", "--timeout", "40s", *words)
            assert done.returncode == 0, done.stderr
        leader.put("later", b"kept")
        cluster.kill(*cluster.others(old))
        cluster.start(*NAMES)
        cluster.wait_ready()
        for node in cluster.up:
            assert (node.get("binary"), node.get("later")) == (value, b"kept")
            assert node.succeed("GET", "/kv?count").json()["count"] == 2
        assert b"<html" in cluster.members[old].ask("GET", "/dashboard").body
        assert cluster.terminate(old) == 0
