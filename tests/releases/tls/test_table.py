"""TLS does what the table says, in each role."""

import json
import sys

import pytest

from tests.releases.tls.table import ROLES, TABLE
from tests.support.processes import TOP, run


@pytest.mark.thorough
@pytest.mark.parametrize("role", ROLES)
def test_tls_accepts_and_refuses_what_the_table_says(tmp_path, role):
    done = run(TOP, (sys.executable, "-m", "tests.releases.tls.trying"), role, str(tmp_path), PYTHONPATH=str(TOP))
    assert done.returncode == 0, done.stderr
    outcomes = json.loads((tmp_path / "outcomes.json").read_text(encoding="utf-8"))
    wrong = [
        f"{name}: expected {expected!r}, but it is {outcomes[name]}"
        for name, row in TABLE.items()
        if (expected := row.expected(role)) and expected not in outcomes[name]
    ]
    assert not wrong, "\n".join(wrong)
