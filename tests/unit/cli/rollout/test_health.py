"""``--health`` judges a real server by its final response alone."""

import pytest

from minicloud.cli.rollout.health import response_at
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
        assert response_at(f"{server.url}/").status == status


def test_a_certificate_of_an_unknown_ca_without_the_right_name_is_accepted(tmp_path) -> None:
    with ThreadedServer(lambda _: FINE, https=Authority(tmp_path).server_context()) as server:
        assert response_at(f"{server.url}/").status == 200


NOT_LOADED = "it has not loaded its files; see its log"


@pytest.mark.parametrize(
    ("status", "headers", "config_id", "fault"),
    [
        (200, "Config-Id: new\r\n", "new", ""),
        (200, "config-id:new \r\n", "new", ""),
        (200, "Config-Id: of-a-backend\r\nConfig-Id: new\r\n", "new", ""),
        (200, "Config-Id: old\r\n", "new", NOT_LOADED),
        (200, "Config-Id: newer\r\n", "new", NOT_LOADED),
        (200, "", "new", "the response has no Config-Id header"),
        (500, "Config-Id: new\r\n", "new", "HTTP status 500"),
        (200, "Config-Id: old\r\n", None, ""),
    ],
)
def test_a_reload_is_confirmed_only_by_its_own_id(status: int, headers: str, config_id: str | None, fault: str) -> None:
    response = f"HTTP/1.1 {status} Any\r\n{headers}Content-Length: 0\r\n\r\n".encode()
    with ThreadedServer(lambda _: response) as server:
        assert response_at(f"{server.url}/").fault(config_id) == fault
