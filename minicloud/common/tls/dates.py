"""Builds the messages for a certificate that has expired or is not valid yet.

Nodes and clients share them, so that both use the same wording.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography import x509


def shown_date(moment: datetime) -> str:
    """Format a certificate's date for a message."""
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def date_flaw(certificate: x509.Certificate, now: datetime) -> str:
    """Return why a certificate is not valid at ``now``, or "" if it is valid.

    The text continues a sentence that begins with "the certificate".
    """
    if certificate.not_valid_after_utc < now:
        return f"has expired on {shown_date(certificate.not_valid_after_utc)}"
    if now < certificate.not_valid_before_utc:
        return f"is not valid yet, but only from {shown_date(certificate.not_valid_before_utc)}"
    return ""


def why_out_of_date(certificate: x509.Certificate, *, is_ca: bool) -> str:
    """Return a message that explains the certificate's invalid date, and what to do about it.

    Return "" if the certificate is currently valid. The certificate comes from the other side of a
    connection. ``is_ca`` says whether it belongs to a CA in that side's chain.
    """
    now = datetime.now(UTC)
    flaw = date_flaw(certificate, now)
    if not flaw:
        return ""
    subject = "the CA of its TLS certificate" if is_ca else "its TLS certificate"
    if now < certificate.not_valid_before_utc:
        remedy = "check the clocks of this machine, and of the one that made it"
    elif is_ca:
        remedy = "change the CA"
    else:
        remedy = "renew it, as with cloudctl init --renew"
    return f"{subject} {flaw} ({remedy})"
