"""Where HTTPS requests find the system's CAs."""

import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from minicloud.common.tls import contexts
from minicloud.common.tls.contexts import client_context
from tests.support.certificates import Authority


def trusted_names(authority: bytes = b"") -> list[str]:
    return [dict(*each["subject"])["commonName"] for each in client_context(authority).get_ca_certs()]


@pytest.fixture(autouse=True)
def linux(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(contexts, "sys", SimpleNamespace(platform="linux"))
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    files = (tmp_path / "missing", Authority(tmp_path, "system").file)
    monkeypatch.setattr(contexts, "_LINUX_CA_FILES", tuple(map(str, files)))


def test_the_list_of_the_distribution_is_loaded_again_only_after_a_change(tmp_path: Path) -> None:
    assert trusted_names() == ["system"]
    assert client_context() is client_context()
    Authority(tmp_path, "new").file.replace(tmp_path / "system.pem")
    assert trusted_names() == ["new"]


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_a_variable_replaces_that_list_even_if_it_leads_nowhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    monkeypatch.setenv(variable, str(tmp_path / "missing"))
    assert trusted_names() == []


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_an_empty_variable_counts_as_unset(monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    monkeypatch.setenv(variable, "")
    assert trusted_names() == ["system"]


def test_a_ca_file_without_certificates_trusts_nobody() -> None:
    assert trusted_names(b"\n") == []


def test_the_keys_of_sessions_are_not_logged_by_default(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSLKEYLOGFILE", str(tmp_path / "keys"))
    assert client_context().keylog_filename is None


def test_only_roots_are_trusted_in_the_store_of_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    """Windows caches the intermediates that it has seen, and Python loads them with the roots."""
    monkeypatch.setattr(contexts, "sys", SimpleNamespace(platform="win32"))
    assert ssl.VERIFY_X509_PARTIAL_CHAIN not in client_context().verify_flags
