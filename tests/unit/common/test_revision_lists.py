"""Lists of revisions as text."""

import pytest

from minicloud.common.revision_lists import MAX_REVISIONS, format_revisions, parse_revisions


@pytest.mark.parametrize(
    ("revisions", "text"), [((42,), "42"), ((7, 8, 9, 12), "7-9,12"), ((1, 3, 4), "1,3-4"), ((5, 7, 9), "5,7,9")]
)
def test_a_list_is_read_as_it_was_written(revisions, text):
    assert format_revisions(reversed(revisions)) == text
    assert parse_revisions(text) == revisions


def test_order_and_overlaps_do_not_matter():
    assert parse_revisions("12,7-9,8") == (7, 8, 9, 12)


@pytest.mark.parametrize("text", ["", "0", "7,", "-7", "7-", "7 8", "7--9", "1-2-3", "\u0667", "7\n", "1" * 19])
def test_other_text_is_refused(text):
    with pytest.raises(ValueError, match="expected revisions such as"):
        parse_revisions(text)


def test_a_range_must_not_run_backwards():
    with pytest.raises(ValueError, match="9-7 ends before it begins"):
        parse_revisions("9-7")


def test_the_length_is_limited():
    assert len(parse_revisions(f"1-{MAX_REVISIONS}")) == MAX_REVISIONS
    for text in (f"1-{MAX_REVISIONS},9999", "1-999999999999999999"):
        with pytest.raises(ValueError, match="at most"):
            parse_revisions(text)
