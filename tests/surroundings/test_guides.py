"""Every example does the same in a team's surroundings as on an empty cluster that is reached directly."""

from collections.abc import Callable
from functools import cache

import pytest

from tests.shipped.guides.output import matches
from tests.support import document
from tests.surroundings.choice import ENDLESS, EXEMPT, GUIDES, OTHER_GUIDES, examples_of, is_exempt, is_for_clients
from tests.surroundings.places import SURROUNDINGS, Surroundings, plain
from tests.surroundings.reader import Outcome, reader_in

pytestmark = pytest.mark.thorough

LONGEST_FIRST = sorted(
    GUIDES, key=lambda guide: -sum(each.block.text.count("cloudctl ") for each in examples_of(guide))
)

EACH_GUIDE = [pytest.param(guide, marks=pytest.mark.xdist_group(guide)) for guide in LONGEST_FIRST]
"""With ``--dist loadgroup``, one process has all tests of a guide. So it runs on the plain cluster only once."""


@pytest.fixture(scope="module")
def usual_outcomes(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], list[Outcome]]:
    """Return a function that gives the outcomes of a guide on the plain cluster."""

    @cache
    def follow(guide: str) -> list[Outcome]:
        folder = tmp_path_factory.mktemp("plain")
        with plain(folder) as place, reader_in(folder / "reader", place) as reader:
            return [reader.follow(example) for example in examples_of(guide)]

    return follow


@pytest.mark.parametrize("guide", EACH_GUIDE)
def test_the_plain_cluster_gives_the_outputs_of_the_guide(guide: str, usual_outcomes) -> None:
    """Otherwise, an example that fails everywhere would pass."""
    for example, usual in zip(examples_of(guide), usual_outcomes(guide), strict=True):
        if example.output is not None:
            shown = example.output.text.replace("by (anonymous)", "by (admin)")  # This cluster has a token.
            assert matches(shown, usual.printed), f"{example.place}:\n{usual.printed}"


@pytest.mark.sampled("surroundings")
@pytest.mark.parametrize("surroundings", SURROUNDINGS)
@pytest.mark.parametrize("guide", EACH_GUIDE)
def test_every_example_has_its_usual_outcome(guide: str, surroundings: Surroundings, usual_outcomes, tmp_path) -> None:
    steps = zip(examples_of(guide), usual_outcomes(guide), strict=True)
    with surroundings(tmp_path) as place, reader_in(tmp_path / "reader", place) as reader:
        for example, usual in steps:
            if not is_exempt(example, surroundings.__name__):
                outcome = reader.follow(example)
                assert outcome == usual, f"{example.place}:\n{example.block.text}\n{outcome.printed}"


def test_every_exception_is_still_needed() -> None:
    guides = [guide for guide in document.GUIDES if guide not in OTHER_GUIDES]
    examples = [example for guide in guides for example in document.examples(guide) if is_for_clients(example)]
    texts = [*(each.text for each in EXEMPT), *ENDLESS]
    assert [text for text in texts if not any(text in example.block.text for example in examples)] == []
    assert set(OTHER_GUIDES) <= set(document.GUIDES)
    assert {each.only_in for each in EXEMPT} <= {"", *(each.__name__ for each in SURROUNDINGS)}
