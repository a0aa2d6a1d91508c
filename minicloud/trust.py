"""The certificate authorities that HTTPS clients trust by default. Peer links never do."""

from __future__ import annotations

import os
import ssl
import sys


def openssl_finds_authorities() -> bool:
    """Return whether OpenSSL's default paths lead to the authorities. Windows and macOS keep theirs elsewhere."""
    return sys.platform not in ("win32", "darwin") or any(map(os.environ.get, ("SSL_CERT_FILE", "SSL_CERT_DIR")))


def system_context() -> ssl.SSLContext:
    """Return a context that trusts public certificates, and those that the system is set up to trust.

    Python does not read the keychain of macOS. It reads the store of Windows, but that gets a public authority only once a
    program of the system has needed it. So Mozilla's list is added on both.
    """
    context = ssl.create_default_context()
    if not openssl_finds_authorities():
        import certifi

        context.load_verify_locations(certifi.where())
    return context
