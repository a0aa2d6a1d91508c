"""``cloudctl debug`` on real nodes, in which secrets, keys and values were planted."""

import json
import re
import socket
from base64 import b64encode, urlsafe_b64encode
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from urllib.parse import quote
from zipfile import ZipFile

from tests.support.cloudctl_cluster import CloudctlCluster
from tests.support.cluster import TIMEOUT_S, Node, cluster_in, wait_for

MARK = "zqplanted"
"""Is in everything that must not be in the archive."""

TOKEN, RELOADED = f"{MARK}-token", f"{MARK}-reloaded"
NUMBER = "7345190286451"
"""The value of a counter."""

KEY = quote(f"{MARK}/ü {MARK}", safe="")


def encodings(text: str) -> set[bytes]:
    """Return what an encoded text contains, wherever it begins in a longer one."""
    plain = text.encode()
    found = {plain, plain.hex().encode(), text.encode("utf-16-le"), "".join(f"%{byte:02x}" for byte in plain).encode()}
    found |= {encode(bytes(shift) + plain)[4:-4] for encode in (b64encode, urlsafe_b64encode) for shift in range(3)}
    return {each.lower() for each in found}


def plant(node: Node) -> None:
    """Send requests that succeed on the leader, and requests that fail."""
    lines = json.dumps({"key": f"{MARK}/imported", "value": MARK})
    txn = json.dumps({"then": [{"put": {"key": f"{MARK}/txn", "value": MARK}}]})
    headers = {"Authorization": f"Bearer {TOKEN}", "X-Request-Id": MARK, "User-Agent": MARK}
    for method, target, body, content_type, works in (
        ("PUT", f"/kv/{KEY}?ttl=1h", MARK, "text/plain", True),
        ("POST", f"/kv/{MARK}-counter?add={NUMBER}", "", "text/plain", True),
        ("POST", "/kv", lines, "application/x-ndjson", True),
        ("POST", "/txn", txn, "application/json", True),
        ("POST", f"/locks/{MARK}-{node.name}?ttl=1h", MARK, "text/plain", True),
        ("PUT", f"/v1/kv/{MARK}/consul", MARK, "text/plain", True),
        ("PUT", "/v1/session/create", json.dumps({"Name": MARK, "TTL": "60s"}), "application/json", True),
        ("GET", f"/kv?prefix={MARK}", "", "text/plain", True),
        ("DELETE", f"/kv?prefix={MARK}/i&raw_prefix", "", "text/plain", True),
        ("POST", f"/kv/{KEY}?add=1", "", "text/plain", False),
        ("GET", f"/kv/{MARK}-missing?{MARK}={MARK}", "", "text/plain", False),
        ("GET", f"/{MARK}", "", "text/plain", False),
        (MARK.upper(), f"/kv/{KEY}", "", "text/plain", False),
        ("POST", "/txn", f'{{"{MARK}": ', "application/json", False),
        ("POST", "/raft/restore?replace", lines, "application/x-ndjson", False),
        ("POST", "/raft/remove", json.dumps({"node_id": MARK}), "application/json", False),
    ):
        response = node.ask(method, target, body.encode(), Content_Type=content_type, **headers)
        if node.status()["is_leader"]:
            assert (response.status < 300) == works, (target, response)
    assert node.ask("PUT", f"/kv/{KEY}", b"x", Authorization=f"Bearer {MARK}-wrong").status == 401
    with socket.create_connection(("127.0.0.1", node.raft_port), TIMEOUT_S) as wrong_port:
        wrong_port.sendall(f'{{"type": "{MARK}", "{MARK}": 1}}\n'.encode())
        with suppress(ConnectionError):
            wrong_port.recv(1)  # waits until the node has rejected it


def collect(cluster: CloudctlCluster, name: str, token: str, *secrets: str) -> dict[str, str]:
    """Return the files of a new archive, after checking that nothing planted is in it."""
    done = cluster.cloudctl("debug", name, AUTH_TOKEN=token)
    assert done.returncode == 0, done.stderr
    with ZipFile(cluster.folder / name) as archive:
        files = {each: archive.read(each) for each in archive.namelist()}
    forbidden = set().union(*map(encodings, (MARK, NUMBER, *secrets)))
    for each, content in (files | {name: (cluster.folder / name).read_bytes()}).items():
        assert [word for word in forbidden if word in content.lower()] == [], each
    return {each: content.decode() for each, content in files.items()}


def test_nothing_that_was_planted_is_in_the_archive(tmp_path: Path) -> None:
    tokens = tmp_path / f"{MARK}-tokens"
    tokens.write_text(f"{TOKEN}\n{MARK}-second\n", encoding="utf-8")
    keys = {"auth_token_file": str(tokens), "cluster_secret": [f"{MARK} one", f"{MARK} two"], "snapshot_entries": 5}
    keys["auth_reads"] = False
    with cluster_in(tmp_path, CloudctlCluster, **keys) as cluster:
        for node in cluster.up:
            plant(node)
        created = cluster.cloudctl("-o", "json", "token", "create", MARK, "--prefix", f"{MARK}/", AUTH_TOKEN=TOKEN)
        application = re.findall(r"mc_\w+", created.stdout)[0]
        assert cluster.cloudctl("put", f"{MARK}/own", MARK, AUTH_TOKEN=application).returncode == 0
        assert "may not" in cluster.cloudctl("put", f"other/{MARK}", MARK, AUTH_TOKEN=application).stderr
        assert MARK in cluster.members[cluster.leader()].log
        tokens.write_text(f"{RELOADED}\n{TOKEN}\n", encoding="utf-8")
        wait_for(lambda: all("reloaded" in node.log for node in cluster.up), "the nodes reload the tokens")
        tokens.write_text(f"{MARK} is no token\n", encoding="utf-8")
        wait_for(lambda: all("keeps what it" in node.log for node in cluster.up), "the nodes reject the file")

        files = collect(cluster, "whole.zip", RELOADED, application, sha256(application.encode()).hexdigest())
        assert "Verdict: A file was refused. node1 cannot use its new auth_token_file." in files["summary.txt"]
        assert "Nothing is missing." in files["summary.txt"]
        for number, name in enumerate(cluster.members, start=1):
            folder = f"{number}-{name}"
            assert json.loads(files[f"{folder}/status.json"])["node_id"] == name
            assert len(json.loads(files[f"{folder}/members.json"])["members"]) == 3
            assert json.loads(files[f"{folder}/settings.json"])["snapshot_entries"] == 5
            assert 'route="/kv/{key}"' in files[f"{folder}/metrics.txt"]
            for text in (f"node {name} serves HTTP", "linked with node node", "cause=bad_line", "keeps what it"):
                assert text in files[f"{folder}/log.txt"]
        assert "delete_prefix [details withheld] by [by withheld], at revision " in "".join(files.values())
        assert "the token is missing or wrong" in collect(cluster, "open.zip", f"{MARK}-wrong")["summary.txt"]
        refused = collect(cluster, "application.zip", application, application)
        assert refused["summary.txt"].count("log.txt: this needs the administrator's token") == 3

        cluster.freeze("node1")
        cluster.kill("node2")
        wait_for(lambda: cluster.members["node3"].status()["leader_id"] is None, "node3 knows no leader")
        files = collect(cluster, "broken.zip", RELOADED)
        assert "node node3 serves HTTP" in files["3-node3/log.txt"]
        assert "Verdict: Quorum lost" in files["summary.txt"]
        assert "Missing from node1" in files["summary.txt"]
        assert "Missing from node2" in files["summary.txt"]
