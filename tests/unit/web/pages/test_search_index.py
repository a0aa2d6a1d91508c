"""The index for the manual's search box, and the groups of its sidebar."""

import gzip
import json
import re

import pytest

from minicloud.http.turns import TurnBudget, run_at_once
from minicloud.web.pages.docs import UNLISTED, Docs, page_groups, reference_pages, shipped_docs
from minicloud.web.pages.search_index import SearchIndex
from minicloud.web.routes import pages
from tests.support.processes import TOP

pytestmark = pytest.mark.medium


def sections_of(index):
    run_at_once(index.steps)
    return json.loads(index.file.content)


@pytest.fixture
def manual(tmp_path, monkeypatch):
    (tmp_path / "README.md").write_text("# Start")
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "long.md").write_text("# Long\n" + "## Part\ntext\n" * 50)
    docs = Docs(tmp_path / "docs")
    monkeypatch.setattr(pages, "shipped_docs", lambda: docs)
    return docs


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_a_section_has_its_words_without_markup(newline):
    text = (
        "Before.\n# The `a` page\nSee **the\n[guide](guide.md)**, 10<sup>3</sup>.\n"
        "## Use\n```sh\n# no heading\nls\n```\n## Use\n| a | b |\n|---|---|\n| c | d |\n"
    )
    sections = sections_of(SearchIndex({"a.md": text.replace("\n", newline)}, {"a.md": "A"}, []))
    assert [{field: section[field] for field in ("url", "page", "heading", "text")} for section in sections] == [
        {"url": "a.md", "page": "A", "heading": "A", "text": "Before."},
        {"url": "a.md#the-a-page", "page": "A", "heading": "The a page", "text": "See the guide, 10³."},
        {"url": "a.md#use", "page": "A", "heading": "Use", "text": "# no heading ls"},
        {"url": "a.md#use-1", "page": "A", "heading": "Use", "text": "a b c d"},
    ]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_a_table_of_contents_is_left_out(newline):
    text = "# A\n\nIntro.\n\n- [B](#b)\n  - [C](#c): [D](#d), [E](#e)\n- [B](#b) has words\n- [F](f.md)\n"
    [section] = sections_of(SearchIndex({"a.md": text.replace("\n", newline)}, {"a.md": "A"}, []))
    assert section["text"] == "Intro. B has words F"


def test_a_section_lists_the_names_that_its_tables_explain():
    text = """\
# Errors

Not `in_prose`.

| verdict | `code` | meaning |
|---|---|---|
| Healthy; All is **well** | `healthy` | see `other` |
| `get`, [`put`](a.md) | [`explained_elsewhere`](b.md) | words |
"""
    [section] = sections_of(SearchIndex({"a.md": text}, {"a.md": "A"}, []))
    assert section["names"] == ["Healthy", "All is well", "healthy", "get", "put"]


@pytest.mark.thorough
def test_the_index_tells_the_manuals_reference_from_its_guides():
    is_reference = {
        section["url"].partition("#")[0]: section["is_reference"]
        for section in sections_of(shipped_docs().search_index)
    }
    assert all(is_reference[name] for name in ("python-reference.md", "changelog.md"))
    assert not any(is_reference[name] for name in ("README.md", "locks.md", "operations.md", "maintenance.md"))


@pytest.mark.thorough
def test_the_index_has_each_heading_of_the_manual_under_its_anchor():
    docs = shipped_docs()
    headings = []
    for name in docs.texts:
        list(docs.render(name))
        headings += [f"{name}#{anchor}" for anchor in re.findall(r'<h\d id="([^"]*)"', docs.pages[name].decode())]
    assert [section["url"] for section in sections_of(docs.search_index)] == headings


def test_the_index_needs_no_token_and_is_compressed_and_cached(make_world, manual):
    world = make_world(auth_token="secret", auth_reads=True)
    packed = world.ask("GET", "/docs/search.json", {"Accept-Encoding": "gzip"})
    plain = world.ask("GET", "/docs/search.json")
    assert (plain["Content-Type"], len(plain.json)) == ("application/json", 52)
    assert gzip.decompress(packed.body) == plain.body
    assert world.ask("GET", "/docs/search.json", {"If-None-Match": plain["ETag"]}).code == 304


def test_the_index_is_built_once_and_each_section_waits_for_its_turn(world, manual, monkeypatch):
    turns = []
    later_turn = TurnBudget.later_turn
    monkeypatch.setattr(
        TurnBudget, "later_turn", lambda self, request: turns.append(request) or later_turn(self, request)
    )
    sections = world.ask("GET", "/docs/search.json").json
    assert len(turns) >= len(sections)
    turns.clear()
    assert (world.ask("GET", "/docs/search.json").json, turns) == (sections, [])


def test_the_groups_follow_the_tables_of_the_readme():
    readme = """\
A [link](docs/prose.md) outside the tables.

| part | see |
|---|---|
| the leader | [words](docs/b.md) |

| guide | job |
|---|---|
| [B](docs/b.md) | explain a [word](docs/d.md#word) |
| [A](docs/a.md) | and [more](docs/gone.md) |

| reference | pages |
|---|---|
| HTTP | [d](docs/d.md), [c](docs/c.md) |
| Develop | [contributing](.github/CONTRIBUTING.md) |
"""
    assert list(page_groups(readme, ["a.md", "b.md", "c.md", "d.md", "prose.md"]).items()) == [
        ("Guide", ["b.md", "a.md"]),
        ("HTTP", ["d.md", "c.md"]),
        (UNLISTED, ["prose.md"]),
    ]
    assert reference_pages(readme) == {"c.md", "d.md"}


def test_each_page_of_the_manual_is_in_a_group_of_the_readme():
    groups = shipped_docs().groups
    assert UNLISTED not in groups
    assert sorted(name for names in groups.values() for name in names) == sorted(p.name for p in TOP.glob("docs/*.md"))
