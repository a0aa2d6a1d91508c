"""Follows the links to the docs, and those within them, as a browser would."""

import re
from collections.abc import Callable
from functools import cache
from html import unescape
from pathlib import Path
from urllib.parse import unquote, urljoin, urlsplit

from minicloud.health import GUIDES
from tests.support.processes import TOP


def links_in(source: Path) -> set[str]:
    """Return all that looks like a link to the docs in the code, the dashboard, the alerts and the other configs."""
    files = [*source.glob("minicloud/**/*.py"), *source.glob("static/**/*.*"), *source.glob("configs/**/*.*")]
    texts = (file.read_text(encoding="utf-8", errors="replace") for file in files)
    return {link for text in texts for link in re.findall(r"\bdocs/[\w/-]+\.md(?:#[\w-]+)?", text)}


def check_links_to_the_docs(get: Callable[[str], bytes]) -> set[str]:
    """Assert that each link opens its section, and so does each link on the pages that it leads to. Return the paths.

    ``get`` returns the body for a path, or fails.
    """
    text_of = cache(lambda path: get(path).decode("utf-8", "replace"))
    links = links_in(TOP)
    assert links >= set(filter(None, GUIDES.values()))
    waiting = {f"/{link}" for link in links}
    done, paths = set(), set()
    while waiting:
        done.add(link := waiting.pop())
        url = urlsplit(link)
        text = text_of(url.path)
        assert not url.fragment or f' id="{unquote(url.fragment)}"' in text, f"no such section: {link}"
        if url.path.endswith(".md") and url.path not in paths:
            for target in map(unescape, re.findall(r' (?:href|src|srcset)="([^"]*)"', text)):
                assert not target.startswith("/"), "relative, because a proxy may serve the node under a path"
                if not urlsplit(target).scheme:
                    waiting |= {urljoin(url.path, target)} - done
        paths.add(url.path)
    return paths
