"""OpenTofu keeps its state in minicloud, and locks it. The resources are built in, so no provider is downloaded."""

import json
import random
from pathlib import Path

from tests.interop.programs import COMMAND_LIMIT_S, BackgroundProgram, needs, run
from tests.interop.store import ConsulStore, snippet
from tests.support.cluster import wait_for

pytestmark = needs("tofu")

LARGE_STATE_BYTES = 3_000_000

CONTENT = """
output "content" {
  value     = file("content")
  sensitive = true
}
"""

SLOW_RESOURCE = """
resource "terraform_data" "slow" {
  provisioner "local-exec" {
    command = "touch applying; until [ -e may-end ]; do sleep 0.1; done"
  }
}
"""

APPLY = ("apply", "-auto-approve")


def tofu(store: ConsulStore, folder: Path, command: str, *arguments: str, status: int = 0) -> str:
    return run(["tofu", command, "-no-color", *arguments], folder, store.variables, status)


def checkouts(store: ConsulStore, parent: Path, resources: str) -> list[Path]:
    """Return the folders of two people who share nothing but the store."""
    folders = [parent / "ours", parent / "theirs"]
    for folder in folders:
        folder.mkdir()
        (folder / "main.tf").write_text(snippet("opentofu", store.port) + resources, encoding="utf-8")
        tofu(store, folder, "init")
    return folders


def test_a_state_grows_beyond_the_largest_value_and_shrinks_again(store: ConsulStore, tmp_path: Path) -> None:
    ours, theirs = checkouts(store, tmp_path, CONTENT)
    for content in ("small", random.Random(1).randbytes(LARGE_STATE_BYTES // 2).hex(), "small again"):
        (ours / "content").write_text(content, encoding="utf-8")
        tofu(store, ours, *APPLY)
        is_same = json.loads(tofu(store, theirs, "output", "-json"))["content"]["value"] == content
        assert is_same  # pytest would take minutes to show the difference.
        stored = sum(len(entry["Value"]) for entry in store.entries("tofu/").values())
        assert len(content) < stored < len(content) + 10_000, "the whole state, and no chunks of an earlier one"


def test_nobody_else_gets_the_state_during_an_apply(store: ConsulStore, tmp_path: Path) -> None:
    ours, theirs = checkouts(store, tmp_path, SLOW_RESOURCE)
    with BackgroundProgram(["tofu", *APPLY], ours / "apply.log", store.variables) as applying:
        wait_for((ours / "applying").exists, "the apply has begun", COMMAND_LIMIT_S)
        refusal = tofu(store, theirs, "plan", status=1)
        assert "Error acquiring the state lock" in refusal
        assert "OperationTypeApply" in refusal, "it says who holds the lock"
        (ours / "may-end").touch()
        assert applying.wait() == 0
    assert "No changes" in tofu(store, theirs, "plan")
    assert list(store.entries("tofu/")) == ["tofu/production"]
