"""``.ci/run`` cannot pass by accident."""

import os
import re
import shutil
import subprocess
import sys
from configparser import ConfigParser
from importlib.metadata import packages_distributions

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests import lint, lint_scripts
from tests.releases.sources import RELEASES
from tests.support.cores import cores
from tests.support.processes import TOP, run

pytestmark = [pytest.mark.thorough, pytest.mark.skipif(sys.platform != "linux", reason="the script is for Linux")]

SHELL_TOOLS = (
    "awk bash cat cksum cut dirname env flock grep id mkdir mktemp nice realpath rm sed sleep tail tee timeout touch"
)

SKIPS = """
import pytest

@pytest.mark.skip(reason="needs Windows")
def test_platform(): ...

@pytest.mark.skip(reason="needs zsh")
def test_marked(): ...

def test_inside(): pytest.skip("nginx is not installed")

@pytest.mark.xfail
def test_expected(): assert False
"""

OUTCOMES = """
import pytest

@pytest.fixture
def bad_setup(): raise ValueError

@pytest.fixture(scope="module")
def bad_teardown():
    yield
    raise ValueError

def test_passes(): ...
def test_fails(): assert False
def test_setup(bad_setup): ...
def test_teardown(bad_teardown): ...
"""

MIXED = """
import pytest

def test_quick(): ...

@pytest.mark.thorough
def test_slow(): ...

@pytest.mark.medium
def test_medium(): ...
"""

ALL_MEDIUM = """
import pytest

pytestmark = pytest.mark.medium

def test_whole(): ...
"""

ALL_THOROUGH = """
import pytest

pytestmark = pytest.mark.thorough

def test_slower(): ...

@pytest.mark.fuzz
def test_fuzzing(): ...
"""


@pytest.fixture
def gate(tmp_path):
    """Return a function that runs a copy of the script on a machine with no tools, and with nothing that could install them."""
    shutil.copytree(TOP / ".ci", tmp_path / ".ci", ignore=shutil.ignore_patterns("logs", "node_modules"))
    for name in ("setup.cfg", "Dockerfile", "README.md"):
        shutil.copy(TOP / name, tmp_path)
    (tmp_path / "bin").mkdir()
    for name in SHELL_TOOLS.split():
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))

    def run_gate(*stages, **more):
        command, variables = ["bash", ".ci/run", *stages], {"PATH": str(tmp_path / "bin"), **more}
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False)

    return run_gate


def results(output):
    table = output.rpartition("\nstage ")[2].partition("\n\n")[0]
    return {line[:13].strip(): line[13:22].strip() for line in table.splitlines()[1:]}


def test_every_stage_fails_without_its_tools(gate):
    done = gate("all")
    found = set(results(done.stdout).values())
    assert (done.returncode, found) == (1, {"failed"}), done.stdout
    assert done.stdout.splitlines()[-1].startswith(f"0 passed, {len(results(done.stdout))} failed, 0 skipped")


def test_a_stage_ends_at_its_first_error_and_the_next_one_runs(gate, tmp_path):
    with (tmp_path / ".ci/stages.sh").open("a") as stages:
        stages.write("stage_lint() { false; echo '9 passed in 1.0s'; }\n")
        stages.write("stage_seeds() { echo '3 passed, 2 skipped, 5 deselected in 1.0s'; }\n")
    done = gate("lint", "seeds")
    found = results(done.stdout)
    assert [found[stage] for stage in ("lint", "seeds", "quick")] == ["failed", "passed", "not run"]
    assert done.stdout.splitlines()[-1].startswith("3 passed, 1 failed, 2 skipped")
    assert (done.returncode, gate("seeds").returncode, gate("sedes").returncode) == (1, 0, 2)


def replace_stages(gate, tmp_path, body):
    """Give all stages this body."""
    names = list(results(gate("lint").stdout))
    with (tmp_path / ".ci/stages.sh").open("a") as stages:
        stages.writelines(f"stage_{name.replace('-', '_')}() {{ {body}; }}\n" for name in names)


@pytest.mark.parametrize("failing", ["quick", "lowest", "lint"])
def test_each_default_stage_runs_once_and_its_failure_counts(gate, tmp_path, failing):
    replace_stages(gate, tmp_path, f'echo "$STAGE" >>ran; [ "$STAGE" != {failing} ]')
    done = gate()
    assert sorted((tmp_path / "ran").read_text().split()) == sorted(gate("list").stdout.split())
    assert [stage for stage, result in results(done.stdout).items() if result == "failed"] == [failing]
    assert done.returncode == 1


def set_commit(tmp_path, commit):
    git = tmp_path / "bin/git"
    git.write_text(f"#!/bin/sh\necho {commit}\n")
    git.chmod(0o755)


def test_the_commit_chooses_the_sample_of_the_default_stages(gate, tmp_path):
    replace_stages(gate, tmp_path, 'echo "has sample $SAMPLE"')
    set_commit(tmp_path, "00000ff123456789")

    def samples(*stages, **variables):
        return set(re.findall(r"has sample (\w+)", gate(*stages, **variables).stdout))

    assert samples() == samples("memory") == {"255"}
    assert "MINICLOUD_SAMPLE=255 .ci/run memory" in (tmp_path / ".ci/logs/memory.log").read_text()
    assert samples("memory", MINICLOUD_SAMPLE="7") == {"7"}
    assert samples("memory", MINICLOUD_SAMPLE="all") == {"all"}
    assert samples("all", MINICLOUD_SAMPLE="7") == samples("planted") == {"all"}
    assert gate("memory", MINICLOUD_SAMPLE="most").returncode == 2


@pytest.mark.parametrize(("stages", "sample", "seed"), [((), "", "255"), ((), "7", "7"), (("all",), "", "255")])
def test_every_stage_has_a_seed_for_hypothesis_and_pins_for_pip(gate, tmp_path, stages, sample, seed):
    replace_stages(gate, tmp_path, 'echo "has options $PYTEST_ADDOPTS $PIP_CONSTRAINT"')
    set_commit(tmp_path, "00000ff123456789")
    done = gate(*stages, MINICLOUD_SAMPLE=sample)
    pins = (tmp_path / ".ci/constraints.txt").as_uri()
    assert set(re.findall(r"has options (.*)", done.stdout)) == {f"--hypothesis-seed={seed} {pins}"}


def requirements_in(text):
    lines = [line.strip() for line in text.splitlines()]
    found = [Requirement(line) for line in lines if line and not line.startswith("#")]
    return [each for each in found if each.marker is None or each.marker.evaluate()]


def test_each_package_that_the_gate_asks_for_is_pinned_to_an_allowed_version():
    setup = ConfigParser()
    setup.read(TOP / "setup.cfg", encoding="utf-8")
    asked = [
        setup["options"]["install_requires"],
        *setup["options.extras_require"].values(),
        (TOP / ".ci/tools.txt").read_text(),
        *re.findall(r"need_pip (.*)", (TOP / ".ci/stages.sh").read_text()),
        *in_stages("${PYTEST[@]}"),
    ]
    pins = requirements_in((TOP / ".ci/constraints.txt").read_text())
    versions = {pin.name: str(pin.specifier).removeprefix("==") for pin in pins}
    for requirement in requirements_in("\n".join(asked)):
        version = versions.get(canonicalize_name(requirement.name))
        assert version and version in requirement.specifier, f"{requirement}: run .ci/refresh-constraints.sh"


AT_THE_DEADLINE = {"SECONDS": str(85 * 60)}
"""bash takes the initial value of its clock from this variable."""


def test_the_gate_begins_with_lint_and_names_the_stage_that_runs_at_its_deadline(gate, tmp_path):
    replace_stages(gate, tmp_path, "sleep 60")
    done = gate(**AT_THE_DEADLINE)
    assert done.returncode == 1
    assert {stage: result for stage, result in results(done.stdout).items() if result != "not run"} == {
        "lint": "failed"
    }
    assert "The gate did not end within 85 minutes: the stage lint was running." in done.stdout.splitlines()[-3:]


@pytest.mark.parametrize(("stages", "sample"), [(("lint",), ""), ((), "all")])
def test_only_the_sampled_default_gate_has_a_deadline(gate, tmp_path, stages, sample):
    replace_stages(gate, tmp_path, '[ "$STAGE" != lint ] || sleep 2')
    assert gate(*stages, MINICLOUD_SAMPLE=sample, **AT_THE_DEADLINE).returncode == 0


def test_the_script_runs_in_a_checkout_that_asks_for_crlf(gate, tmp_path):
    shutil.copy(TOP / ".gitattributes", tmp_path)
    git = ["git", "-C", tmp_path, "-c", "core.autocrlf=true"]
    subprocess.run([*git, "init"], check=True)
    subprocess.run([*git, "add", ".gitattributes", ".ci"], check=True)
    shutil.rmtree(tmp_path / ".ci")
    subprocess.run([*git, "checkout-index", "--all", "--force"], check=True)
    with (tmp_path / ".ci/stages.sh").open("a") as stages:
        stages.write("stage_lint() { true; }\n")
    done = gate("lint")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("first", "status"), [("true", 0), ("false", 1), ("a-missing-linter", 1)])
def test_lint_runs_every_check_and_fails_if_one_does(first, status, monkeypatch, capsys):
    monkeypatch.setattr(lint, "CHECKS", (first, "true last"))
    assert lint.main() == status
    assert capsys.readouterr().out.endswith("passed: true last\n")


def test_only_scripts_of_release_0_7_are_exempt_from_the_linters():
    command = ["git", "ls-tree", "-r", "--name-only", RELEASES["0.7"]]
    released = subprocess.run(command, cwd=TOP, capture_output=True, text=True, check=True).stdout.splitlines()
    still_there = {name for name in released if (TOP / name).exists()}
    assert set(lint_scripts.exempt_scripts()) <= still_there


IN_AN_EXEMPT_SCRIPT = "static/dom.js(3,19): error TS7006: no type.\n  Details.\n"
IN_A_NEW_SCRIPT = "static/new.js(1,1): error TS2304: Cannot find name 'x'.\n  Details."


@pytest.mark.parametrize(
    ("printed", "failure"),
    [
        (IN_AN_EXEMPT_SCRIPT, None),
        (IN_AN_EXEMPT_SCRIPT + IN_A_NEW_SCRIPT, IN_A_NEW_SCRIPT),
        ("error TS5023: Unknown compiler option.", "error TS5023: Unknown compiler option."),
        ("", "tsc ended with status 1"),
    ],
)
def test_a_failure_of_tsc_counts_unless_it_is_in_an_exempt_script(printed, failure, monkeypatch):
    monkeypatch.setattr(lint_scripts, "run_tool", lambda *command: subprocess.CompletedProcess(command, 1, printed))
    assert lint_scripts.run_tsc(["static/new.js"]) == failure


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ('import { a } from "../old.js";', 1),
        ("import {\n  a,\n} from '../old.js';", 1),
        ('import "../old.js";', 1),
        ('export * from "../old.js";', 1),
        ('await import("../old.js");', 1),
        ('/** @import { A } from "../old.js" */', 0),
        ('// import "../old.js";', 0),
        ('import "../loop.js";', 0),
    ],
)
def test_lint_refuses_an_import_cycle_only_through_a_new_script(code, status, tmp_path, monkeypatch, capsys):
    (tmp_path / "view").mkdir()
    (tmp_path / "view/new.js").write_text(code)
    (tmp_path / "old.js").write_text('import "./older.js";')
    (tmp_path / "older.js").write_text('import "./view/new.js";')
    (tmp_path / "loop.js").write_text('import "./loop.js";')
    monkeypatch.setattr(lint_scripts, "TOP", tmp_path)
    monkeypatch.setattr(lint_scripts, "new_scripts", lambda: ["view/new.js"])
    monkeypatch.setattr(lint_scripts, "run_tool", lambda *command: subprocess.CompletedProcess(command, 0, ""))
    assert lint_scripts.main() == status
    assert ("view/new.js -> old.js -> older.js -> view/new.js" in capsys.readouterr().out) == bool(status)


@pytest.mark.takes_turns
@pytest.mark.parametrize(
    ("arguments", "chosen"),
    [
        ("", "quick"),
        ("folder", "quick"),
        ("--thorough", "quick slow medium slower whole"),
        ("--the-rest", "slow medium slower whole"),
        ("--medium", "quick medium whole"),
        ("folder/test_mixed.py --medium", "quick medium"),
        ("test_whole.py", "whole"),
        ("folder/test_mixed.py", "quick slow medium"),
        ("folder/test_mixed.py --quick", "quick"),
        ("folder/test_mixed.py::test_slow", "slow"),
        ("folder test_thorough.py", "quick slower"),
        ("-k test_slower", "slower"),
        ("test_thorough.py", "slower"),
        ("test_thorough.py --fuzz", "slower fuzzing"),
    ],
)
def test_a_slow_test_runs_if_it_is_named(arguments, chosen, tmp_path):
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder/test_mixed.py").write_text(MIXED)
    (tmp_path / "test_thorough.py").write_text(ALL_THOROUGH)
    (tmp_path / "test_whole.py").write_text(ALL_MEDIUM)
    command = [sys.executable, "-m", "pytest", "-v", "-p", "tests.conftest", *arguments.split()]
    done = run(tmp_path, command, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert re.findall(r"::test_(\w+) PASSED", done.stdout) == chosen.split(), done.stdout + done.stderr


@pytest.mark.takes_turns
@pytest.mark.parametrize(
    ("arguments", "is_said"),
    [
        ("folder", True),
        ("slow_folder", True),
        ("folder -p xdist -n 2", True),
        ("folder/test_mixed.py", False),
        ("--thorough", False),
    ],
)
def test_the_output_says_if_slow_tests_were_left_out(arguments, is_said, tmp_path):
    for name, text in {"folder/test_mixed.py": MIXED, "slow_folder/test_thorough.py": ALL_THOROUGH}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", *arguments.split()]
    done = run(tmp_path, command, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert done.stdout.count("To run them too, add --thorough.") == is_said, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        ("", {}, 16),
        ("0::/", {"cpu.max": "max 100000"}, 16),
        ("0::/", {"cpu.max": "150000 100000"}, 2),
        ("0::/", {"cpu.max": "3200000 100000"}, 16),
        ("0::/a/b", {"a/cpu.max": "50000 100000", "a/b/cpu.max": "400000 100000"}, 1),
        ("1:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 16),
        (
            "2:memory:/docker/a\n1:cpu,cpuacct:/docker/a",
            {"cpu,cpuacct/cpu.cfs_quota_us": "300000", "cpu,cpuacct/cpu.cfs_period_us": "100000"},
            3,
        ),
    ],
)
def test_the_number_of_cores_respects_the_limit_of_a_container(groups, files, expected, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _process: range(16))
    texts = {"proc/self/cgroup": groups} | {f"sys/fs/cgroup/{name}": f"{text}\n" for name, text in files.items()}
    for name, text in texts.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert cores(tmp_path) == expected


@pytest.mark.parametrize("options", ["-n 0", "-n 1"])
def test_a_failure_in_any_phase_is_reported(options, tmp_path):
    (tmp_path / "test_outcomes.py").write_text(OUTCOMES + SKIPS)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "xdist", "-p", "tests.conftest", "--no-skips"]
    done = run(tmp_path, command, *options.split(), PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert done.returncode == 1
    assert done.stdout.splitlines()[-1].startswith("3 failed, 2 passed, 1 skipped, 3 errors"), done.stdout


def test_only_the_platform_is_a_reason_to_skip(tmp_path):
    (tmp_path / "test_skips.py").write_text(SKIPS)
    (tmp_path / "test_module.py").write_text("import pytest; pytest.importorskip('a_missing_module')")
    options = ["-q", "-p", "tests.support.skips", "--no-skips", "--continue-on-collection-errors"]
    variables = os.environ | {"PYTHONPATH": str(TOP), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=tmp_path,
        env=variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1
    assert done.stdout.splitlines()[-1].startswith("2 failed, 1 skipped, 2 errors"), done.stdout


def in_stages(words):
    """Return what bash makes of these words after it has read the stages."""
    command = ["bash", "-c", f". .ci/stages.sh; echo {words}"]
    return subprocess.run(command, cwd=TOP, capture_output=True, text=True, check=True).stdout.split()


def paths_of(stage):
    """Return the files and folders of tests that a stage names."""
    text = (TOP / ".ci/stages.sh").read_text(encoding="utf-8")
    body = text.partition(f"\nstage_{stage}() {{\n")[2].partition("\n}\n")[0]
    paths = [TOP / path for path in in_stages(" ".join(re.findall(r"\btests/[^\s:]+", body)))]
    assert paths
    return paths


@pytest.mark.parametrize("stage", ["coverage", "image_python", "newest_python", "lowest", "windows"])
def test_the_tests_that_a_stage_names_exist(stage):
    assert [path for path in paths_of(stage) if not path.exists()] == []


@pytest.mark.parametrize("stage", ["image_python", "newest_python", "lowest"])
def test_a_stage_without_the_extra_installs_what_its_tests_import(stage):
    setup = ConfigParser()
    setup.read(TOP / "setup.cfg", encoding="utf-8")
    in_extra = set(re.findall(r"^[\w.-]+", setup["options.extras_require"]["test"], re.MULTILINE))
    not_installed = in_extra - set(in_stages("${PYTEST[@]}"))
    packages_of_module = packages_distributions()
    for path in paths_of(stage):
        for file in path.rglob("*.py") if path.is_dir() else [path]:
            for module in re.findall(r"^(?:from|import) (\w+)", file.read_text(encoding="utf-8"), re.MULTILINE):
                assert not_installed.isdisjoint(packages_of_module.get(module, ())), f"{file} imports {module}"
