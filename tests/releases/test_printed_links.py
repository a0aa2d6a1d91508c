"""Old clients and copied alert rules point to the manual of a new node, so their links must last."""

import pytest

from tests.releases.sources import RELEASES
from tests.support import document
from tests.support.doc_links import links_in

pytestmark = pytest.mark.thorough

WITHOUT_LINKS = ("0.1", "0.2")


@pytest.mark.parametrize("release", [release for release in RELEASES if release not in WITHOUT_LINKS])
def test_every_link_of_a_release_still_leads_to_its_section(source_of, release):
    links = links_in(source_of(release))
    assert "docs/operations.md#verdicts" in links
    served = {"docs/README.md", *document.GUIDES}
    served |= {f"{guide}#{anchor}" for guide in document.GUIDES for anchor in document.anchors(guide)}
    assert links - served == set()
