"""The messages of nodes and clients for a certificate that has expired or is not valid yet."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from minicloud.common.tls.refusals import CertificateRefusal

if TYPE_CHECKING:
    from cryptography import x509


def shown_date(moment: datetime) -> str:
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def date_flaw(certificate: x509.Certificate, now: datetime) -> str:
    """Complete the sentence "the certificate ...", or return "" if it is valid at ``now``."""
    if certificate.not_valid_after_utc < now:
        return f"has expired on {shown_date(certificate.not_valid_after_utc)}"
    if now < certificate.not_valid_before_utc:
        return f"is not valid yet, but only from {shown_date(certificate.not_valid_before_utc)}"
    return ""


def why_out_of_date(certificate: x509.Certificate, *, is_ca: bool) -> CertificateRefusal | None:
    """Explain the invalid date of the other side's certificate, and what to do about it.

    Return None if it is valid now. With ``is_ca``, it is a CA in that side's chain.
    """
    now = datetime.now(UTC)
    flaw = date_flaw(certificate, now)
    if not flaw:
        return None
    reason = f"the CA of its TLS certificate {flaw}" if is_ca else f"its TLS certificate {flaw}"
    if now < certificate.not_valid_before_utc:
        return CertificateRefusal(f"{reason} (check the clocks of this machine, and of the one that made it)")
    if is_ca:
        return CertificateRefusal(f"{reason} (change the CA)", expired="ca")
    return CertificateRefusal(f"{reason} (renew it, as with cloudctl init --renew)", expired="certificate")
