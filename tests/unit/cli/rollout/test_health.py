"""``--health`` judges a real server by its final response alone."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from minicloud.cli.rollout.health import status_at
from tests.support.certificates import Authority

EARLY_HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </shop.css>; rel=preload\r\n\r\n"
PROCESSING = b"HTTP/1.1 102 Processing\r\n\r\n"
FINE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


@contextmanager
def server_that_sends(response: bytes, context: ssl.SSLContext | None = None) -> Iterator[int]:
    class Page(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(response)

    with HTTPServer(("127.0.0.1", 0), Page) as server:
        if context is not None:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        Thread(target=server.handle_request, daemon=True).start()
        yield server.server_port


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
    with server_that_sends(response) as port:
        assert status_at(f"http://127.0.0.1:{port}/") == status


def test_a_certificate_of_an_unknown_ca_without_the_right_name_is_accepted(tmp_path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue())
    with server_that_sends(FINE, context) as port:
        assert status_at(f"https://127.0.0.1:{port}/") == 200
