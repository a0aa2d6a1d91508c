"""The GitHub workflow."""

import yaml

from tests.support.processes import TOP

FIRST_ON_NODE_24 = {
    "actions/checkout": 5,
    "actions/setup-python": 6,
    "actions/upload-artifact": 6,
    "mamba-org/setup-micromamba": 3,
}
"""The first major version of each action that no longer runs on Node 20."""


def test_no_action_runs_on_a_deprecated_node() -> None:
    jobs = yaml.safe_load((TOP / ".github/workflows/tests.yml").read_text())["jobs"]
    actions = [step["uses"] for job in jobs.values() for step in job["steps"] if "uses" in step]
    assert actions
    for action in actions:
        name, version = action.split("@v")
        assert int(version) >= FIRST_ON_NODE_24[name], action
