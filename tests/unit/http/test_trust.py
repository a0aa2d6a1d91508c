"""HTTPS clients trust public certificates on every system."""

import sys
from pathlib import Path
from types import SimpleNamespace

import certifi
import pytest
import pytest_twisted
from twisted.internet import reactor, ssl
from twisted.web import pages, server

from minicloud import trust
from minicloud.http.sender import NotSent, Sender
from tests.support.certificates import Authority


@pytest.mark.filterwarnings("ignore:Passing pyOpenSSL:DeprecationWarning")
@pytest.mark.parametrize(
    ("system", "own_list", "is_trusted"),
    [
        ("win32", "", True),
        ("darwin", "", True),
        ("linux", "", False),
        ("darwin", "variable", False),
        ("win32", "ca", False),
    ],
)
@pytest_twisted.ensureDeferred
async def test_the_public_list_applies_where_openssl_has_none_unless_the_user_has_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, system: str, own_list: str, is_trusted: bool
) -> None:
    public, own = Authority(tmp_path, "public"), Authority(tmp_path, "own")
    monkeypatch.setattr(trust, "sys", SimpleNamespace(**vars(sys) | {"platform": system}))
    monkeypatch.setattr(certifi, "where", lambda: str(public.file))
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    if own_list == "variable":
        monkeypatch.setenv("SSL_CERT_FILE", str(own.file))
    options = ssl.PrivateCertificate.loadPEM(b"".join(each.read_bytes() for each in public.issue("kv"))).options()
    site = server.Site(pages.notFound(), timeout=None)
    listening = reactor.listenSSL(0, site, options, interface="127.0.0.1")
    sender = Sender(reactor, authority=own.file.read_bytes() if own_list == "ca" else b"")
    try:
        fetching = sender.fetch("GET", f"https://127.0.0.1:{listening.getHost().port}/", timeout_s=30, max_bytes=1000)
        if is_trusted:
            assert (await fetching).status == 404
        else:
            with pytest.raises(NotSent, match="not trusted"):
                await fetching
    finally:
        await sender.close()
        await listening.stopListening()
