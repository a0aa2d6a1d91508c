"""Every address that a user can configure must be one that members can send to each other."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from minicloud.common.addresses import parse_address
from minicloud.wire.fields import is_host_port

GOOD = [
    "127.0.0.1:1",
    "[::1]:65535",
    "[fe80::1%eth0]:9",
    "[2001:db8:1111:2222:3333:4444:255.255.255.255]:1",
    "node_1.example.:80",
    ".".join(["h" * 63] * 3) + ".h:9001",
]


@st.composite
def nearly_good(draw):
    text = draw(st.sampled_from(GOOD))
    at = draw(st.integers(0, len(text)))
    return text[:at] + draw(st.sampled_from([*"abz019.-_:[]%/ é\uff10", "z" * 40, ""])) + text[at:]


@given(nearly_good())
def test_every_address_that_a_user_can_give_can_be_sent_to_members(text):
    try:
        address = str(parse_address(text))
    except ValueError:
        return
    assert is_host_port(address)


@pytest.mark.parametrize("text", GOOD)
def test_valid_addresses_can_be_configured_and_sent(text):
    assert is_host_port(str(parse_address(text)))


@pytest.mark.parametrize("zone", ["eth 0", "a/b", "é", "z" * 33, "a]"])
def test_a_zone_that_members_cannot_send_is_rejected_in_the_config(zone):
    with pytest.raises(ValueError, match=r"zone|IP address|brackets"):
        parse_address(f"[fe80::1%{zone}]:9")
