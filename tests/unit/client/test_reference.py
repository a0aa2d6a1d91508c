"""``docs/python-reference.md`` is current and complete, on each version of Python that runs this."""

import builtins
import inspect
import re
import typing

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
            if has_own_docstring and not member.startswith("_") and member not in reference.HIDDEN:
                assert f"`{name}.{member}`" in section or f"[`{member}`](#" in section, (name, member)


def test_the_page_defines_each_type_that_it_uses(page):
    code = " ".join(re.findall(r"(?<=^```py\n)[^`]+|(?<=^- `)[^`]+", page, flags=re.MULTILINE))
    used = set(re.findall(r"(?<![\w.])[A-Z]\w+", code))
    defined = re.findall(r"^(?:### class |- `)(\w+)", page, flags=re.MULTILINE)
    from_twisted = {"Deferred", "IAgent", "IReactorTime"}
    assert used - {*defined, *dir(builtins), *dir(typing), *from_twisted} == set()
    assert "-> object" not in page


@pytest.mark.parametrize(
    ("name", "usage"), [("get", reference.AWAIT), ("list", reference.ASYNC_FOR), ("watch", reference.ASYNC_WITH)]
)
def test_the_page_says_how_to_call_an_asynchronous_method(page, name, usage):
    paragraph = page.partition("### class AsyncClient")[2].partition(usage)[2].partition("\n\n")[0]
    assert f"[`{name}`]" in paragraph


def test_the_page_and_the_guide_name_each_kind_of_event(page):
    guide = reference.PAGE.with_name("python.md").read_text(encoding="utf-8")
    for kind in typing.get_args(minicloud.client.results.EventKind):
        assert f"`{kind}`" in page and re.search(f'[`"]{kind}[`"]', guide), kind
