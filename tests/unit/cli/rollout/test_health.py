"""``--health`` judges a real server by its final response alone."""

import pytest

from minicloud.cli.rollout.health import status_at
from tests.support.certificates import Authority
from tests.support.threaded_server import ThreadedServer

EARLY_HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </shop.css>; rel=preload\r\n\r\n"
PROCESSING = b"HTTP/1.1 102 Processing\r\n\r\n"
FINE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


@pytest.mark.parametrize(
    ("response", "status"),
    [
        (EARLY_HINTS + FINE, 200),
        (PROCESSING + EARLY_HINTS + FINE.replace(b"200", b"500"), 500),
        (PROCESSING * 200 + FINE, 102),
    ],
    ids=["early hints", "several before an error", "too many"],
)
def test_interim_responses_are_skipped(response: bytes, status: int) -> None:
    with ThreadedServer(lambda _: response) as server:
        assert status_at(f"{server.url}/") == status


def test_a_certificate_of_an_unknown_ca_without_the_right_name_is_accepted(tmp_path) -> None:
    with ThreadedServer(lambda _: FINE, https=Authority(tmp_path).server_context()) as server:
        assert status_at(f"{server.url}/") == 200
