"""What happens if PyYAML was built without libyaml."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.thorough

CLOUDCTL = "from minicloud.cli.main import main; main()"
TWISTD = "from twisted.scripts.twistd import run; run()"


def without_libyaml(program, *arguments, cwd):
    command = [sys.executable, "-c", f"import sys; sys.modules['yaml._yaml'] = None; {program}", *arguments]
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize(
    "command",
    [
        (CLOUDCTL, "import", "a.yaml", "--dry-run"),
        (TWISTD, "-n", "minicloud", "--config", "a.yaml"),
        ("import minicloud.cli.formats.settings_files",),
    ],
    ids=["import", "node", "export"],
)
def test_one_line_says_what_is_missing(tmp_path, command):
    (tmp_path / "a.yaml").write_text("a: 1\n")
    done = without_libyaml(*command, cwd=tmp_path)
    (line,) = done.stderr.splitlines()
    assert (done.returncode, "libyaml" in line) == (1, True)


@pytest.mark.parametrize("command", ["get", "run"])
def test_the_commands_that_start_programs_do_not_need_it(tmp_path, command):
    assert without_libyaml(CLOUDCTL, command, "--help", cwd=tmp_path).returncode == 0
