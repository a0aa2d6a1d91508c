"""A restarted node serves the store that it had, as closed as it was, or does not start. Real processes."""

import shutil
from pathlib import Path

from tests.support.cluster import nodes_in
from tests.support.processes import CLOUDCTL, NODE, run
from tests.support.synced_folders import local_data_variables, synced_folder


def test_a_start_in_another_folder_makes_no_second_store(tmp_path: Path) -> None:
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1)
        assert node.start().wait_ready().end() == 0
        failed = run(elsewhere, NODE, "--config", str(tmp_path / node.config))
    assert (failed.returncode, failed.stderr.count("\n")) == (1, 1)
    assert failed.stderr.endswith(f"data_dir: '{nodes.data('n')}'\n")
    assert not any(elsewhere.iterdir())


def test_a_node_that_had_a_token_needs_it_to_start_but_not_to_be_recovered(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1)
        assert node.start(AUTH_TOKEN="secret").wait_ready().end() == 0
        for options in ((), ("--check",)):
            failed = run(tmp_path, NODE, "--config", node.config, *options)
            assert (failed.returncode, failed.stderr.count("\n")) == (1, 1)
            assert "auth_token: expected a token, because this node had one" in failed.stderr
        assert run(tmp_path, CLOUDCTL, "recover", "--config", node.config).returncode == 0
        node.start(MINICLOUD_ALLOW_TOKEN_REMOVAL="true").wait_ready().put("k", b"v")


def test_a_clone_in_onedrive_keeps_its_data_outside(tmp_path: Path) -> None:
    clone = synced_folder(tmp_path)
    variables = local_data_variables(tmp_path)
    with nodes_in(clone) as nodes:
        node = nodes.add("n", bootstrap_expect=1)
        node.start(**variables).wait_ready().put("k", b"v")
        node.kill()
        folder = nodes.data("n").read_text(encoding="utf-8").strip()
        assert Path(folder).is_relative_to(tmp_path / "local")
        assert "is the only voter" in run(clone, CLOUDCTL, "recover", "--config", node.config).stderr
        assert node.start(**variables).wait_ready().get("k") == b"v"
        assert node.end() == 0
        assert f"data directory: {folder}" in node.log
        assert "left over" not in node.log

        shutil.rmtree(clone / "data")
        assert node.start(**variables).wait_ready().ask("GET", "/kv/k").status == 404
        assert node.end() == 0
        assert f"{folder} is left over" in node.log
