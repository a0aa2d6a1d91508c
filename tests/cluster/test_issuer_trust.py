"""Which CAs a real node trusts for an issuer of JWTs, and when it loads PyJWT."""

import json
import subprocess
import sys

import pytest

from tests.support.cluster import Cluster, wait_for
from tests.support.issuers import issuer_on_loopback

pytestmark = pytest.mark.thorough


def test_tls_ca_does_not_vouch_for_an_issuer(tmp_path):
    with issuer_on_loopback(tmp_path) as (issuer, entry):
        cluster = Cluster(tmp_path)
        try:
            cluster.copy_shipped_configs()
            tls = json.dumps({"ca": entry.pop("ca_file")})
            node = cluster.members["node1"].start(MINICLOUD_JWT_ISSUERS=json.dumps([entry]), MINICLOUD_TLS=tls)
            node.wait_ready()
            problems = wait_for(lambda: node.status()["jwt_problems"], "the fetch has failed")
        finally:
            cluster.close()
    assert ("ca_file" in problems[issuer.url], "tls.ca" in problems[issuer.url], issuer.asked) == (True, False, [])


def test_the_modules_of_a_node_do_not_import_pyjwt():
    program = "import sys, minicloud.service.assembly; sys.exit('jwt' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
