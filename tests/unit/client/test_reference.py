"""``docs/python-reference.md`` is current and complete, on each version of Python that runs this."""

import inspect
import re

import pytest

import minicloud.client
from tests import reference


@pytest.fixture(scope="module")
def page():
    return reference.PAGE.read_text(encoding="utf-8")


def test_the_page_is_current(page):
    is_current = page == reference.page()
    assert is_current, f"{reference.PAGE.name} is out of date. Run: {reference.RENEW}"


def test_the_page_has_each_public_class_and_method_once(page):
    headings = re.findall(r"^###+ (?:class )?`?([\w.]+)", page, flags=re.MULTILINE)
    assert len(headings) == len(set(headings))
    for name in minicloud.client.__all__:
        section = page.split(f"\n### class {name}\n")[1].partition("\n### ")[0]
        for member, found in inspect.getmembers(getattr(minicloud.client, name), inspect.isfunction):
            has_own_docstring = found.__module__.startswith("minicloud.") and found.__doc__
            if has_own_docstring and not member.startswith("_"):
                assert f"`{name}.{member}`" in section or f"[`{member}`](#" in section, (name, member)
