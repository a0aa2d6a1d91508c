"""Describes a refused certificate, so that nobody has to look for the cause in a message."""

from __future__ import annotations

from typing import Literal

from attrs import frozen


@frozen
class CertificateRefusal:
    reason: str  # for people, such as "its TLS certificate is not trusted (...)"
    expired: Literal["", "certificate", "ca"] = ""  # What has expired. Empty if the cause is another.
    has_unknown_ca: bool = False  # Whether trusting another CA may help.
