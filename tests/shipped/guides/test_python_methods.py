"""The table of methods in the Python guide is complete."""

import re

import pytest

from tests.support import document
from tests.support.clients import CLIENTS


@pytest.mark.parametrize("kind", CLIENTS)
def test_the_table_lists_exactly_the_public_methods(kind: type) -> None:
    section = document.read("docs/python.md").partition("\n## Methods\n")[2].partition("\n#")[0]
    rows = [line for line in section.splitlines() if line.startswith("|")]
    listed = re.findall(r"`(\w+)`", "\n".join(rows))
    public = [name for name in dir(kind) if not name.startswith("_") and callable(getattr(kind, name))]
    assert sorted(listed) == public
