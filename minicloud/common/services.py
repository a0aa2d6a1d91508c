"""The names of services and of their keys, which ``cloudctl`` and the Python clients share."""

from __future__ import annotations

SERVICES_PREFIX = "rollout/"  # The keys of every service that runs with ``--service`` begin with this prefix.

# Half the maximum length of a key. The rest is needed for the keys under the lock, which also
# contain a host name.
MAX_LOCK_BYTES = 512


def lock_of(service: str) -> str:
    return f"{SERVICES_PREFIX}{service}/lock"


def check_service_name(name: str) -> str:
    """Raises ValueError."""
    if not is_name(name):
        raise ValueError(f"expected the name of a service, such as shop, not {name!r}")
    max_bytes = MAX_LOCK_BYTES - len(lock_of(""))
    if len(name.encode()) > max_bytes:
        raise ValueError(f"the name of the service may have {max_bytes} bytes")
    return name


def is_name(text: str) -> bool:
    """If the user forgets an option's value, click uses the next word.

    That is a prefix or another option. So text that looks like either is not plausible as the name
    of a lock or a service.
    """
    return bool(text) and not text.endswith("/") and not text.startswith("--") and text.isprintable()
