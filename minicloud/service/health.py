"""``python -m minicloud.service.health [URL]`` checks whether a node is alive. Containers use it as their health check.

Exits with 0 if the URL returns status 200, otherwise with 1 and one line with the reason.
"""

from __future__ import annotations

import sys
import urllib.request
from collections.abc import Sequence

from minicloud.addresses import DEFAULT_SERVER

DEFAULT_URL = f"{DEFAULT_SERVER}/livez"
"""The node's URL inside its container. All container configs in ``configs/`` use this port."""

TIMEOUT_S = 2.0
"""Request timeout. A healthy node responds within milliseconds."""


def main(arguments: Sequence[str]) -> int:
    """Send the request and return the exit status."""
    url = arguments[0] if arguments else DEFAULT_URL
    # The environment of a container may name a proxy, but a proxy cannot reach the container's loopback address.
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, timeout=TIMEOUT_S) as response:
            if response.status == 200:
                return 0
            reason = f"status {response.status}"
    except (OSError, ValueError) as error:
        reason = str(error)
    sys.stdout.write(f"{url}: {reason}\n")
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
