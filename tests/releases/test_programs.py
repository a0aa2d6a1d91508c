"""The programs in the READMEs of earlier releases run unchanged, and today's cloudctl works with their nodes. Real processes."""

import json
import re
import shlex
import sys

import pytest

from tests.releases.sources import OLDEST_AND_NEWEST, RELEASES
from tests.support.cluster import NAMES, cluster_in, nodes_in
from tests.support.processes import CLOUDCTL, run

pytestmark = pytest.mark.thorough

PRINTED = {
    "0.1": r"blue, at revision \d+\n",
    "0.2": r"b'red'\n",
    "0.3": "",
    "0.4": "",
    "0.5": "",
    "0.6": "",
    "0.7": "",
    "0.8": "",
    "0.9": "",
    "0.10": "",
    "0.11": "",
    "0.12": "",
    "0.13": "",
    "0.14": "",
    "0.15": "",
    "0.16": "red\n",
    "0.17": "",
    "0.18": "",
    "0.19": "",
}

KEYS = 313
"""More than the first page of a listing."""


@pytest.mark.sampled("release", always=OLDEST_AND_NEWEST)
@pytest.mark.parametrize("release", RELEASES)
def test_the_python_example_of_a_readme_runs(release, source_of, tmp_path):
    (program,) = re.findall(
        r"```python(?: dev)?\n(.*?)```", (source_of(release) / "README.md").read_text("utf-8"), re.DOTALL
    )
    with cluster_in(tmp_path) as cluster:
        for number, name in enumerate(NAMES, start=9001):  # Tests run side by side, so each has its own ports.
            program = program.replace(f":{number}", f":{cluster.members[name].http_port}")
        done = run(tmp_path, (sys.executable, "-c", program))
    assert done.returncode == 0, done.stderr
    assert re.fullmatch(PRINTED[release], done.stdout)


@pytest.fixture(scope="module")
def cloudctl(source_of, tmp_path_factory):
    """Run today's cloudctl against a node of 0.1 that has KEYS keys."""
    folder = tmp_path_factory.mktemp("nodes")
    with nodes_in(folder) as nodes:
        node = nodes.add("node1", bootstrap=True).start(PYTHONPATH=str(source_of("0.1"))).wait_ready()
        for number in range(KEYS):
            node.put(f"many/{number}", b"\xff" if number == 0 else b"text")
        (folder / "keys.ndjson").write_text('{"key":"imported","value":"1"}\n')
        (folder / "txn.json").write_text('{"then":[{"get":{"key":"a"}}]}')
        yield lambda words: run(folder, CLOUDCTL, "-s", f"127.0.0.1:{node.http_port}", *shlex.split(words))


def test_what_the_first_release_could_do_works_with_its_nodes(cloudctl):
    for words in ("put a 1", "list many/", "members", "status --check", "bench put --duration 0.1 --keys 2"):
        done = cloudctl(words)
        assert done.returncode == 0, (words, done.stderr)
    assert cloudctl("list bench/").stdout == ""
    assert cloudctl("get a").stdout == "1"
    assert cloudctl("delete a").returncode == 0
    assert cloudctl("get a").returncode == 3


def test_an_export_from_a_node_of_the_first_release_is_complete(cloudctl):
    done = cloudctl("export many/")
    assert done.returncode == 0, done.stderr
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    assert sorted(line["key"] for line in lines) == sorted(f"many/{number}" for number in range(KEYS))
    assert (lines[0]["value_base64"], lines[1]["value"]) == ("/w==", "text")


@pytest.mark.parametrize(
    "words",
    [
        "put a 1 --ttl 5s",
        "add counter",
        "txn txn.json",
        "import keys.ndjson",
        "backup backup.ndjson",
        "watch many/",
        "delete --prefix many/",
        f"lock job -- {shlex.quote(sys.executable)} -V",
    ],
    ids=lambda words: words.split()[0],
)
def test_a_later_command_says_which_version_it_needs(cloudctl, words):
    done = cloudctl(words)
    assert (done.returncode, done.stdout) == (1, "")
    assert "needs minicloud 0.2 or later" in done.stderr


def test_a_node_of_the_second_release_does_not_call_a_later_backup_damaged(source_of, tmp_path):
    with nodes_in(tmp_path) as nodes:
        new = nodes.add("new", bootstrap_expect=1).start().wait_ready()
        old = nodes.add("old", bootstrap=True).start(PYTHONPATH=str(source_of("0.2"))).wait_ready()
        new.succeed("PUT", "/v1/kv/a?flags=7", b"1")
        (tmp_path / "backup.ndjson").write_bytes(new.succeed("GET", "/raft/backup").body)
        for words in ("import backup.ndjson", "restore backup.ndjson --yes"):
            done = run(tmp_path, CLOUDCTL, "-s", f"127.0.0.1:{old.http_port}", *words.split())
            assert (done.returncode, "`flags` needs minicloud 0.3 or later" in done.stderr) == (1, True), done.stderr
