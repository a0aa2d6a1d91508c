"""Two Vault servers keep their secrets in minicloud, and choose the active one by a lock."""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from attrs import define

from tests.interop.programs import BackgroundProgram, needs
from tests.interop.store import ConsulStore, snippet
from tests.support.cluster import wait_for
from tests.support.plain_http import Response, ask_once
from tests.support.ports import free_ports

pytestmark = needs("vault")

FAILOVER_LIMIT_S = 180
"""The session ends after 20 s and its lock-delay 15 s later. It all begins again if the new holder's own node is killed."""

REST_OF_CONFIG = """
disable_mlock = true
api_addr      = "http://127.0.0.1:{0}"
cluster_addr  = "https://127.0.0.1:{1}"
listener "tcp" {{
  address         = "127.0.0.1:{0}"
  cluster_address = "127.0.0.1:{1}"
  tls_disable     = true
}}
"""

UNINITIALISED, ACTIVE, STANDBY = 501, 200, 429
"""Statuses of /v1/sys/health."""


@define
class Vault:
    running: BackgroundProgram
    port: int
    token: str = ""

    def ask(self, method: str, path: str, **document: object) -> Response:
        body = json.dumps(document).encode() if document else b""
        return ask_once(self.port, method, f"/v1/{path}", body, {"X-Vault-Token": self.token})

    def succeed(self, method: str, path: str, **document: object) -> Any:
        response = self.ask(method, path, **document)
        assert response.status in (200, 204), response
        return response.body and response.json()

    def wait_until(self, health: int) -> None:
        wait_for(
            lambda: self.ask("GET", "sys/health").status == health, f"Vault's health is {health}", FAILOVER_LIMIT_S, 0.2
        )


@pytest.fixture
def vaults(store: ConsulStore, tmp_path: Path) -> Iterator[list[Vault]]:
    """The active server and the standby, each on its own node, with a secret."""
    with contextlib.ExitStack() as stack:
        both = []
        for name, node_port in zip(("first", "second"), store.ports, strict=True):
            ports = free_ports(2)
            config = tmp_path / f"{name}.hcl"
            config.write_text(snippet("vault", node_port) + REST_OF_CONFIG.format(*ports), encoding="utf-8")
            running = BackgroundProgram(["vault", "server", f"-config={config}"], tmp_path / f"{name}.log", {})
            both.append(Vault(stack.enter_context(running), ports[0]))
        for vault in both:
            vault.wait_until(UNINITIALISED)
        keys = both[0].succeed("PUT", "sys/init", secret_shares=1, secret_threshold=1)
        for vault, health in zip(both, (ACTIVE, STANDBY), strict=True):
            vault.token = keys["root_token"]
            vault.succeed("PUT", "sys/unseal", key=keys["keys"][0])
            vault.wait_until(health)
        both[0].succeed("POST", "sys/mounts/secret", type="kv")
        both[0].succeed("PUT", "secret/database", password="before")
        yield both


def test_secrets_are_stored_and_the_standby_takes_over_when_the_active_server_dies(
    store: ConsulStore, vaults: list[Vault]
) -> None:
    active, standby = vaults
    large = "x" * 200_000
    for name in ("apps/large", "apps/deleted", "apps/more/nested"):
        active.succeed("PUT", f"secret/{name}", password=large)
    active.succeed("DELETE", "secret/apps/deleted")
    assert "Session" in store.entries("vault/core/lock")["vault/core/lock"]

    active.running.kill()
    standby.wait_until(ACTIVE)
    assert standby.succeed("LIST", "secret/apps")["data"]["keys"] == ["large", "more/"]
    assert standby.succeed("GET", "secret/apps/large")["data"] == {"password": large}
    standby.succeed("PUT", "secret/database", password="after")
    assert standby.succeed("GET", "secret/database")["data"] == {"password": "after"}


def test_the_standby_takes_over_while_leaders_are_killed(store: ConsulStore, vaults: list[Vault]) -> None:
    active, standby = vaults

    def secret() -> object:
        response = standby.ask("GET", "secret/database")
        return response.status == 200 and response.json()["data"]

    with store.losing_leaders() as killed:
        active.running.kill()
        standby.wait_until(ACTIVE)
        assert len(killed) >= 2, "the dead server's session has outlasted elections"
        assert wait_for(secret, "the secret is read", FAILOVER_LIMIT_S, 0.2) == {"password": "before"}
        wait_for(
            lambda: standby.ask("PUT", "secret/database", password="after").status == 204,
            "the secret is written",
            FAILOVER_LIMIT_S,
            0.2,
        )
    assert wait_for(secret, "the secret is read", FAILOVER_LIMIT_S, 0.2) == {"password": "after"}
