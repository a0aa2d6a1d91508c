"""Runs every command of the README and the guides, and compares its output."""

import os
import shutil
from collections.abc import Iterator

import pytest

from tests.shipped.guides.output import matches, plain
from tests.shipped.guides.session import ELSEWHERE, RUN, Session
from tests.support import document
from tests.support.processes import TOP
from tests.support.terminal import terminal_in

pytestmark = pytest.mark.thorough

UPDATES = os.environ.get("MINICLOUD_UPDATE_GUIDES") == "1"
"""Write changed outputs into the guides. Read the diff before you commit it."""


@pytest.fixture(scope="module", params=["bash", pytest.param("PowerShell", marks=pytest.mark.powershell)])
def session(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Session]:
    powershell = None if request.param == "bash" else shutil.which("pwsh")
    if request.param == "PowerShell" and powershell is None:
        pytest.skip("PowerShell 7 (pwsh) is not installed")
    with terminal_in(tmp_path_factory.mktemp("guides")) as terminal:
        yield Session(terminal, powershell or "")


@pytest.fixture(autouse=True)
def _stop_endless_command(session: Session) -> Iterator[None]:
    yield
    session.stop_endless_command()


@pytest.mark.parametrize("guide", document.GUIDES)
def test_every_command_has_the_output_in_the_guide(guide: str, session: Session) -> None:
    if guide != "README.md":
        session.prepare()
    changed = []
    for example in document.examples(guide):
        if example.block.mark in ELSEWHERE or example.block.language not in RUN:
            continue
        real = session.follow(example)
        if example.output is not None and not matches(example.output.text, real):
            assert UPDATES, f"{example.place}: after\n{example.block.text}\nthe output is:\n{plain(real)}"
            changed.append((example.output, plain(real)))
    update(guide, changed)
    for page in document.local_pages(guide):
        session.prepare()  # the guide may end by stopping its nodes
        assert session.page_status(page) == "200", page


@pytest.mark.parametrize("command", ["cloudctl no-such-command", "no-such-program"])
def test_a_failure_is_noticed_although_the_guide_shows_no_output(command: str, session: Session) -> None:
    block = document.Block(language="sh", mark="", text=f"{command}\n", line=1)
    with pytest.raises(AssertionError, match="no-such"):
        session.follow(document.Example(guide="guide.md", block=block, powershell=None, output=None))


def update(guide: str, changed: list[tuple[document.Block, str]]) -> None:
    """Replace outputs in a guide, the last one first, so that line numbers stay valid."""
    lines = document.read(guide).splitlines(keepends=True)
    for old, new in reversed(changed):
        lines[old.line - 1 : old.line - 1 + old.text.count("\n")] = [new]
    if changed:
        (TOP / guide).write_text("".join(lines), encoding="utf-8")
