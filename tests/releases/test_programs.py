"""The last release's programs work with today's nodes, and today's cloudctl works with its nodes. Real processes."""

import json
import re
import shlex
import sys

import pytest

from minicloud import __version__
from tests.releases.sources import LAST_RELEASE
from tests.support.cluster import NAMES, cluster_in, nodes_in
from tests.support.processes import CLOUDCTL, run

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("client", ["today's client", "its own client"])
def test_the_python_example_of_its_readme_runs(client, source_of, old, tmp_path):
    readme = (source_of(LAST_RELEASE) / "README.md").read_text("utf-8")
    (program,) = re.findall(r"```python dev\n(.*?)```", readme, re.DOTALL)
    with cluster_in(tmp_path) as cluster:
        for number, name in enumerate(NAMES, start=9001):  # Tests run side by side, so each has its own ports.
            program = program.replace(f":{number}", f":{cluster.members[name].http_port}")
        done = run(tmp_path, (sys.executable, "-c", program), **(old if client == "its own client" else {}))
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("older", ["cloudctl", "node"])
def test_everyday_jobs_work_across_the_upgrade(older, old, tmp_path):
    (tmp_path / "shop.env").write_text("HOST=db1\nPORT=5432\n")
    (tmp_path / "txn.json").write_text('{"then":[{"put":{"key":"shop/SIZE","value":"8"}}]}')
    (tmp_path / "editor.py").write_text("import pathlib, sys; pathlib.Path(sys.argv[1]).write_text('edited')")
    editor = f'"{sys.executable}" editor.py'
    of_cloudctl, of_node = (old, {}) if older == "cloudctl" else ({}, old)
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", bootstrap_expect=1).start(**of_node).wait_ready()

        def cloudctl(words):
            done = run(tmp_path, CLOUDCTL, "-s", node.url, *shlex.split(words), VISUAL=editor, **of_cloudctl)
            assert done.returncode == 0, (words, done.stderr)
            return done.stdout

        assert {cloudctl("--version").split()[1], node.status()["version"]} == {f"{LAST_RELEASE}.0", __version__}
        cloudctl("apply shop.env --prefix shop/ --yes")
        cloudctl("put shop/HOST db2")
        assert "db1" in cloudctl("history shop/HOST")
        cloudctl("undo shop/HOST --yes")
        assert cloudctl("get shop/HOST") == "db1"
        cloudctl("txn txn.json")
        cloudctl("import shop.env --prefix staging/")
        cloudctl("edit staging/HOST --yes")
        assert cloudctl("get staging/HOST") == "edited"
        cloudctl("put outside 1")
        cloudctl("edit outside --yes")
        assert cloudctl("get outside") == "edited"
        cloudctl("history-rule set shop/ --versions 20")
        cloudctl("copy staging/ test/ --yes")
        assert cloudctl("list test/").split() == ["test/HOST", "test/PORT"]
        cloudctl("delete --prefix test/")
        exported = [json.loads(line) for line in cloudctl("export shop/").splitlines()]
        assert [each["value"] for each in exported] == ["db1", "5432", "8"]
        python = shlex.quote(sys.executable)
        assert cloudctl(f"run shop/ -- {python} -c 'import os; print(os.environ[\"PORT\"])'") == "5432\n"
        assert cloudctl(f"lock job -- {python} -c 'print(1)'") == "1\n"
        cloudctl("status --check")
        cloudctl("backup backup.ndjson")

        first = node
        node = nodes.add("new", bootstrap_expect=1).start(**of_node).wait_ready()
        cloudctl("restore backup.ndjson --yes")
        keys = [[(item["key"], item["value"]) for item in each.json("/kv")["items"]] for each in (first, node)]
        assert keys[0] == keys[1] != []
        node.put("live", b"1")
        refused = run(tmp_path, CLOUDCTL, "-s", node.url, "restore", "backup.ndjson", "--yes", **of_cloudctl)
        assert ("--replace" in refused.stderr, node.get("live")) == (True, b"1")
        nodes.check_logs()
