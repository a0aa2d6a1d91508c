"""The last release's clients and copied alert rules point to the manual of a new node, so their links must last."""

import pytest

from tests.releases.sources import LAST_RELEASE
from tests.support import document
from tests.support.doc_links import links_in

pytestmark = pytest.mark.thorough

NEVER_PRINTED = {"docs/design.md"}
"""Only the package's docstring names this file, as a path in that release's own repository."""


def test_every_link_of_the_last_release_still_leads_to_its_section(source_of):
    links = links_in(source_of(LAST_RELEASE)) - NEVER_PRINTED
    assert "docs/operations.md#verdicts" in links
    served = {"docs/README.md", *document.GUIDES}
    served |= {f"{guide}#{anchor}" for guide in document.GUIDES for anchor in document.anchors(guide)}
    assert links - served == set()
