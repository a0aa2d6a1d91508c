"""Release 0.6, whose TLS is pyOpenSSL's, and this checkout both pass the table."""

import json
import sys

import pytest

from tests.releases.tls.table import ROLES, ROLES_OF_0_6, TABLE
from tests.support.processes import TOP, run


@pytest.mark.thorough
@pytest.mark.parametrize("role", ROLES)
def test_tls_accepts_and_refuses_what_the_table_says(tmp_path, role):
    check_table(TOP, role, tmp_path, is_0_6=False)


@pytest.mark.thorough
@pytest.mark.sampled("role")
@pytest.mark.parametrize("role", ROLES_OF_0_6)
def test_release_0_6_differs_only_where_the_table_says(tmp_path, source_of, role):
    check_table(source_of("0.6"), role, tmp_path, is_0_6=True)


def check_table(source, role, tmp_path, *, is_0_6):
    done = run(source, (sys.executable, "-m", "tests.releases.tls.trying"), role, str(tmp_path), PYTHONPATH=str(TOP))
    assert done.returncode == 0, done.stderr
    outcomes = json.loads((tmp_path / "outcomes.json").read_text(encoding="utf-8"))
    wrong = [
        f"{name}: expected {expected!r}, but it is {outcomes[name]}"
        for name, row in TABLE.items()
        if (expected := row.expected(role, is_0_6=is_0_6)) and expected not in outcomes[name]
    ]
    assert not wrong, "\n".join(wrong)
