"""Follows ``docs/audit.md`` on a cluster from ``init``, with the real ``jq``."""

import json
import shutil
import subprocess

import pytest

from minicloud.client import Client, ClientError
from tests.support import document
from tests.support.cluster import NAMES, TIMEOUT_S, wait_for
from tests.surroundings.places import cluster_from_init

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.skipif(not all(map(shutil.which, ("bash", "jq", "rsync"))), reason="needs bash, jq and rsync"),
]

KEY = "shop/password"


def blocks(guide):
    return [example.block.text for example in document.examples(guide) if example.block.mark == "audit"]


def bash(folder, command):
    return subprocess.run(["bash", "-ec", command], cwd=folder, capture_output=True, text=True, check=True).stdout


def test_each_question_gets_its_answer(tmp_path):
    ship, questions = blocks("docs/audit.md")
    (leaving,) = blocks("docs/security.md")

    def has_line(name, stem, text):
        path = tmp_path / f"prod/{name}/data/audit/{stem}.jsonl"
        return path.exists() and text in path.read_text(encoding="utf-8")

    with cluster_from_init(tmp_path) as (cluster, folder):

        def client(name, token):
            return Client(cluster.members[name].url, token=token, ca_file=folder.ca_file, timeout_s=TIMEOUT_S)

        with client("node1", folder.token) as admin:
            ann = admin.create_token("ann", admin=True).secret
            admin.create_token("backup", backup=True)
            admin.put("other", "1")
        with client("node2", ann) as kv:
            bob = kv.create_token("bob", prefixes="shop/").secret
            kv.rotate_token("backup", grace=0)
            kv.put(KEY, "first")
            kv.get("other")
            assert [each.key for each in kv.list("shop/")] == [KEY]
        with client("node3", bob) as kv:
            kv.get(KEY)
            with pytest.raises(ClientError):
                kv.get("other")
            kv.put(KEY, "second", note="the last change")
        written = [
            ("node1", "changes", "the last change"),
            ("node2", "access", "shop/"),
            ("node3", "access", "refused"),
        ]
        wait_for(lambda: all(has_line(*each) for each in written), "the lines are written")
        for node in cluster.up:
            node.end()
        cluster.check_logs()

    for name in NAMES:
        bash(tmp_path, ship.replace("node1", name))
    commands = [line for line in (questions + leaving).splitlines() if line.lstrip().startswith("jq")]
    changed, read, by_ann, tokens, refused, gaps, known = (
        [json.loads(line) for line in bash(tmp_path, command).splitlines()] for command in commands
    )
    assert [(line["by"], line["action"]) for line in changed] == [("ann", "put"), ("bob", "put")]
    assert [line["by"] for line in read] == ["ann", "bob"]
    assert [line["action"] for line in by_ann] == ["token_create", "token_rotate", "put"]
    assert [line["token"] for line in tokens] == ["ann", "backup", "bob", "backup"]
    assert [(line["by"], line["key"]) for line in refused] == [("bob", "other")]
    assert gaps == []
    assert known == ["bob", "backup"]
