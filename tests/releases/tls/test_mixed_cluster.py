"""Nodes and ``cloudctl`` of the last release and of this checkout talk TLS with each other. Real processes."""

import pytest

from tests.releases.sources import LAST_RELEASE
from tests.support.certificates import Authority
from tests.support.cluster import nodes_in
from tests.support.processes import PYTHON_M_CLOUDCTL, TOP, run

pytestmark = pytest.mark.thorough

LARGE = bytes(range(256)) * 2000


def lead(node):
    def leads():
        node.ask("POST", "/raft/transfer", b'{"node_id":"%b"}' % node.name.encode())
        return node.status()["is_leader"]

    node.wait_until(leads, f"{node.name} leads")


def test_links_forwarding_and_cloudctl_work_in_both_directions(source_of, tmp_path):
    authority = Authority(tmp_path)

    def tls_of(name):
        cert, key = authority.issue(name)
        files = {"cert": str(cert), "key": str(key), "ca": str(authority.file)}
        return files | {f"peer_{setting}": path for setting, path in files.items()}

    # With two voters, nothing is committed unless the link between them works.
    sources = {"node1": str(source_of(LAST_RELEASE)), "node2": str(TOP)}
    with nodes_in(tmp_path) as cluster:
        cluster.copy_shipped_configs(tls=tls_of, election_timeout_ms=[1500, 2500])
        old, new = (cluster.members[name].start(PYTHONPATH=source) for name, source in sources.items())
        cluster.wait_voters(*sources)
        assert old.status()["version"] == f"{LAST_RELEASE}.0" != new.status()["version"]
        for leader, follower in ((old, new), (new, old)):
            lead(leader)
            written = follower.succeed("PUT", f"/kv/{leader.name}?forward", LARGE)
            assert written.headers["minicloud-forwarded-by"] == follower.name
            assert follower.get(leader.name) == LARGE

            arguments = ("put", "from", follower.name, "-s", f"https://127.0.0.1:{leader.http_port}")
            variables = {"PYTHONPATH": sources[follower.name], "SSL_CERT_FILE": str(authority.file)}
            done = run(tmp_path, PYTHON_M_CLOUDCTL, *arguments, **variables)
            assert done.returncode == 0, done.stderr
            assert follower.get("from") == follower.name.encode()
        cluster.check_logs()
