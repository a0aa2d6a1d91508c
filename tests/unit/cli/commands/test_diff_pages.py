"""``diff`` compares folders that do not fit into one page of a listing."""

import pytest

from minicloud.cli import exits
from minicloud.client.api.keys import MAX_PAGE_ITEMS


@pytest.mark.medium
def test_differences_after_the_first_page_are_found(cloudctl, world):
    for folder in ("old/", "new/"):
        world.fill(f"{folder}{number}" for number in range(MAX_PAGE_ITEMS))
    world.put("old/last", b"1")
    world.put("new/last", b"2")
    compared = cloudctl("diff", "old/", "new/")
    assert (compared.status, compared.out) == (exits.CONFLICT, b"~ old/last: 1 -> 2\n")
