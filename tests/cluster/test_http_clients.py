"""Common HTTP clients can write with a token through any node."""

import shutil
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.support.cluster import Cluster, cluster_in
from tests.support.processes import START_LIMIT_S

TOKEN = "a-token"
HEADER = f"Authorization: Bearer {TOKEN}"
IN_PYTHON = "import sys, {0}; url, header = sys.argv[1:]; headers = dict([header.split(': ')]); "
AIOHTTP = """
import asyncio
async def put():
    async with aiohttp.ClientSession() as session, session.put(url, data=b"value", headers=headers) as response:
        response.raise_for_status()
asyncio.run(put())
"""
FETCH = """
const [url, header] = process.argv.slice(1);
fetch(url, {method: "PUT", body: "value", headers: [header.split(": ")]}).then(response => process.exit(response.ok ? 0 : 1));
"""

CLIENTS = {
    "curl": ("curl", "-sSfL", "-X", "PUT", "-d", "value", "{url}", "-H", HEADER),
    "wget": ("wget", "-qO-", "--method=PUT", "--body-data=value", "{url}", "--header", HEADER),
    "requests": "requests.put(url, data=b'value', headers=headers).raise_for_status()",
    "httpx": "httpx.put(url, content=b'value', headers=headers, follow_redirects=True).raise_for_status()",
    "aiohttp": AIOHTTP,
    "fetch": ("node", "-e", FETCH, "{url}", HEADER),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster_in(tmp_path_factory.mktemp("clients"), auth_token=TOKEN) as cluster:
        yield cluster


@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_writes_through_a_follower_with_a_token(cluster: Cluster, client: str) -> None:
    command = CLIENTS[client]
    if isinstance(command, str):
        command = (sys.executable, "-c", IN_PYTHON.format(client) + command, "{url}", HEADER)
    elif shutil.which(command[0]) is None:
        pytest.skip(f"{command[0]} is not installed")
    follower = cluster.members[cluster.others(cluster.leader())[0]]
    url = f"http://127.0.0.1:{follower.http_port}/kv/{client}"
    command = [url if word == "{url}" else word for word in command]
    done = subprocess.run(command, capture_output=True, text=True, timeout=START_LIMIT_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert follower.ask("GET", f"/kv/{client}").body == b"value"
