"""The health check of a container."""

from collections.abc import Iterator

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from minicloud.config import TlsSettings
from minicloud.service import health
from minicloud.service.health import main
from minicloud.service.tls.https import server_tls
from tests.support.certificates import Authority
from tests.support.http_port import Port
from tests.support.threaded_server import Reply, ThreadedServer


@pytest.fixture
def server() -> Iterator[str]:
    """Run a server that responds to /200 with status 200, to /503 with 503 and so on."""
    with ThreadedServer(lambda request: Reply(int(request.target[1:]))) as serving:
        yield serving.url


def test_a_node_that_responds_is_healthy_although_a_proxy_is_set(server: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "")
    assert main([f"{server}/200"]) == 0


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("path", ["503", "204"])
def test_any_other_status_is_printed(server: str, path: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([f"{server}/{path}"]) == 1
    assert path in capsys.readouterr().out


@pytest.mark.parametrize("url", ["http://127.0.0.1:1/livez", "nonsense"])
def test_a_missing_response_is_printed(url: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([url]) == 1
    assert capsys.readouterr().out.startswith(f"{url}: ")


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest_twisted.ensureDeferred
async def test_the_own_node_is_checked_with_its_scheme_whatever_its_certificate_says(scheme, tmp_path, monkeypatch):
    cert, key = Authority(tmp_path).issue()  # for no name, and by an unknown authority
    port = Port(server_tls(TlsSettings(cert=cert, key=key)) if scheme == "https" else None)
    monkeypatch.setattr(health, "DEFAULT_URL", f"http://127.0.0.1:{port.address[1]}/livez")
    monkeypatch.setattr(health, "TIMEOUT_S", 30.0)  # the machine may be busy
    try:
        assert await deferToThread(main, []) == 0
        assert await deferToThread(main, [f"{scheme}://127.0.0.1:{port.address[1]}/readyz"]) == 0
    finally:
        await port.stop()
    assert await deferToThread(main, []) == 1
