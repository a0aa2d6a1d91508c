"""The samples of the gate leave out only what is marked for that, and every case has its turn."""

import json
import re
import sys

import pytest

from tests.support.processes import TOP, run

pytestmark = pytest.mark.thorough

CONSECUTIVE = range(123_456, 123_466)
"""No case may wait longer for its turn than ten samples."""

NEVER_SAMPLED = (
    "tests/releases/test_data.py",
    "tests/releases/test_interface.py",
    "tests/releases/test_replay.py",
    "tests/sim/planted/",
    "tests/sim/scenarios/",
    "tests/sim/test_campaign.py::test_stored_plans",
)

RECORDER = f"""
import json, pathlib
from tests.support.sampling import outside_sample

def pytest_collection_finish(session):
    left_out = [[case.nodeid for case in outside_sample(session.items, number)] for number in {CONSECUTIVE}]
    found = dict(cases=[case.nodeid for case in session.items], left_out=left_out)
    found["taking_turns"] = [case.nodeid for case in session.items if case.get_closest_marker("takes_turns")]
    pathlib.Path(__file__).with_suffix(".json").write_text(json.dumps(found))
"""

REPEATING = """
import pytest

@pytest.mark.sampled("number", always=[9])
@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("number", [0, 1, 2, 3, 9])
def test_repeating(number): ...
"""

TAKING_TURNS = """
import pytest

pytestmark = pytest.mark.takes_turns

def test_quick(): ...

@pytest.mark.medium
def test_medium(): ...

@pytest.mark.thorough
def test_first(): ...

@pytest.mark.thorough
@pytest.mark.parametrize("number", range(10))
def test_other(number): ...

@pytest.mark.thorough
@pytest.mark.always
def test_lost_data(): ...
"""


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    """The cases of all files that sample, and those that each sample leaves out."""
    folder = tmp_path_factory.mktemp("recorder")
    (folder / "recorder.py").write_text(RECORDER)
    sampling = [
        file for file in TOP.glob("tests/**/*.py") if re.search(rb"mark.(sampled|takes_turns)", file.read_bytes())
    ]
    files = [str(file) for file in sampling if file.match("test_*.py")]
    command = [sys.executable, "-m", "pytest", "-n", "0", "--thorough", "--collect-only", "-p", "recorder", *files]
    done = run(TOP, command, PYTHONPATH=str(folder))
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads((folder / "recorder.json").read_text())


@pytest.fixture
def samples(recorded):
    return [set(recorded["cases"]) - set(left_out) for left_out in recorded["left_out"]]


def names_of(cases):
    return {case.partition("[")[0] for case in cases}


def parameters_of(test, cases):
    return [case.partition("[")[2].removesuffix("]") for case in cases if f"::{test}[" in case]


def test_consecutive_samples_add_up_to_all_cases(recorded, samples):
    assert all(recorded["left_out"])
    assert set().union(*samples) == set(recorded["cases"])


def test_each_sample_has_every_test_that_does_not_take_turns(recorded, samples):
    for sample in samples:
        assert names_of(sample) >= names_of(set(recorded["cases"]) - set(recorded["taking_turns"]))


def test_stored_data_interfaces_kept_plans_and_planted_bugs_are_never_left_out(recorded):
    assert [case for cases in recorded["left_out"] for case in cases if case.startswith(NEVER_SAMPLED)] == []


def test_each_sample_has_each_guide_in_one_surrounding_and_uses_every_surrounding(recorded, samples):
    test = "test_every_example_has_its_usual_outcome"
    guides, surroundings = zip(*(each.rsplit("-", 1) for each in parameters_of(test, recorded["cases"])), strict=True)
    for sample in samples:
        chosen = [each.rsplit("-", 1) for each in parameters_of(test, sample)]
        assert sorted(guide for guide, _ in chosen) == sorted(set(guides))
        assert {place for _, place in chosen} == set(surroundings)


@pytest.mark.parametrize(
    ("arguments", "numbers"),
    [
        ("--thorough", "0 1 2 3 9"),
        ("--thorough --sample=1", "0 2 9"),
        ("--thorough --sample=1 -p xdist -n 2", "0 2 9"),
        ("--the-rest --sample=2", "3 9"),
        ("--thorough --sample=1 test_repeating.py", "0 1 2 3 9"),
    ],
)
def test_the_option_leaves_out_no_quick_case_and_no_case_of_a_named_file(arguments, numbers, tmp_path):
    (tmp_path / "test_repeating.py").write_text(REPEATING)
    command = [sys.executable, "-m", "pytest", "-q", "-rp", "-p", "tests.conftest", *arguments.split()]
    done = run(tmp_path, command, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert sorted(re.findall(r"PASSED \S+\[(\d)]", done.stdout)) == numbers.split(), done.stdout + done.stderr


def test_a_file_that_takes_turns_runs_its_required_tests_and_a_fifth_of_the_others(tmp_path):
    (tmp_path / "test_turns.py").write_text(TAKING_TURNS)
    command = [sys.executable, "-m", "pytest", "-q", "-rp", "-p", "tests.conftest", "--thorough", "--sample=3"]
    done = run(tmp_path, command, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    passed = re.findall(r"PASSED \S+::test_(\w+)", done.stdout)
    assert passed == ["quick", "medium", "first", "other", "other", "lost_data"], done.stdout + done.stderr
