"""``python -m minicloud.service.health [URL]`` checks whether a node is alive.

Containers use it as their health check.

Exits with 0 if the URL returns status 200, otherwise with 1 and one line with the reason. Without a
URL, it checks the node in this container, whether that serves HTTP or HTTPS.
"""

from __future__ import annotations

import ssl
import sys
import urllib.request
from collections.abc import Sequence
from http.client import HTTPException
from urllib.parse import urlsplit

from minicloud.common.addresses import DEFAULT_SERVER
from minicloud.common.text import printable

# The node's URL inside its container. All container configs in ``configs/`` use this port.
DEFAULT_URL = f"{DEFAULT_SERVER}/livez"

TIMEOUT_S = 2.0  # A healthy node responds within milliseconds.

_OWN_HOSTS = ("127.0.0.1", "::1", "localhost")


def main(arguments: Sequence[str]) -> int:
    url = arguments[0] if arguments else DEFAULT_URL
    try:
        status = _status(url) if arguments else _status_with_any_scheme(url)
        if status == 200:
            return 0
        reason = f"status {status}"
    except (OSError, ValueError, HTTPException) as error:
        reason = printable(str(error))
    sys.stdout.write(f"{url}: {reason}\n")
    return 1


def _status_with_any_scheme(url: str) -> int:
    """Try HTTP, then HTTPS. A node that serves HTTPS closes the first connection at once."""
    try:
        return _status(url)
    except (ConnectionError, HTTPException):
        return _status(url.replace("http://", "https://", 1))


def _status(url: str) -> int:
    # The environment of a container may name a proxy, but a proxy cannot reach the container's
    # loopback address.
    handlers: list[urllib.request.BaseHandler] = [urllib.request.ProxyHandler({})]
    if urlsplit(url).hostname in _OWN_HOSTS:
        # Skip verification: the certificate names the host that clients use, not the loopback
        # address. That is safe, because the request contains no secret and does not leave the
        # machine.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        handlers.append(urllib.request.HTTPSHandler(context=context))
    with urllib.request.build_opener(*handlers).open(url, timeout=TIMEOUT_S) as response:
        status: int = response.status
        return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
