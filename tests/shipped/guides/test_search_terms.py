"""A reader who searches the manual for a standard term finds the section that covers it."""

import re

import pytest

from tests.support import document

TERMS = (
    "audit trail",
    "compare-and-swap",
    "CPU",
    "data corruption",
    "disaster recovery",
    "downgrade",
    "fencing token",
    "firewall",
    "leader election",
    "liveness",
    "mTLS",
    "mutual TLS",
    "network partition",
    "pagination",
    "readiness",
    "split brain",
)

_OPENING = re.compile(r"^#+ [^\n]+\n+.*?(?:\.\s|\n\n)", re.MULTILINE | re.DOTALL)
"""A heading, and the first sentence below it."""


def openings(guide: str) -> list[str]:
    """Return how each section of a guide begins, in lower case and without line breaks."""
    return [" ".join(found.lower().split()) for found in _OPENING.findall(document.prose(guide))]


@pytest.mark.parametrize("term", TERMS)
def test_a_heading_or_its_first_sentence_has_the_term(term: str) -> None:
    assert any(term.lower() in opening for guide in document.GUIDES for opening in openings(guide))
