"""Traefik follows the routes in minicloud."""

import contextlib
import http.client
from pathlib import Path

import yaml

from tests.interop.programs import BackgroundProgram, needs, run, shell
from tests.interop.store import ConsulStore, snippet
from tests.support.cluster import TIMEOUT_S, wait_for
from tests.support.ports import free_ports
from tests.support.threaded_server import Reply, ThreadedServer

pytestmark = needs("traefik", "consul")


def test_a_route_is_added_changed_and_deleted_while_traefik_runs(store: ConsulStore, tmp_path: Path) -> None:
    (port,) = free_ports(1)
    rest = {
        "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
        "entryPoints": {"web": {"address": f"127.0.0.1:{port}"}},
    }
    (tmp_path / "traefik.yml").write_text(snippet("traefik", store.port) + yaml.safe_dump(rest), encoding="utf-8")

    def shop() -> bytes:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
            try:
                connection.request("GET", "/", headers={"Host": "shop.example.com"})
                return connection.getresponse().read()
            except ConnectionError:
                return b""

    with (
        ThreadedServer(lambda _: Reply(body=b"old shop")) as old,
        ThreadedServer(lambda _: Reply(body=b"new shop")) as new,
        BackgroundProgram(["traefik", "--configfile=traefik.yml"], tmp_path / "traefik.log", {}),
    ):
        wait_for(lambda: shop().startswith(b"404"), "Traefik runs without the route")
        run(
            shell(snippet("traefik-route", store.port).replace("127.0.0.1:8080", old.address)),
            tmp_path,
            store.variables,
        )
        wait_for(lambda: shop() == b"old shop", "the route is added")
        store.ask("PUT", "kv/traefik/http/services/shop/loadbalancer/servers/0/url", new.url.encode())
        wait_for(lambda: shop() == b"new shop", "the route is changed")
        # The newest key stays, so only the index of the prefix shows this change.
        store.ask("DELETE", "kv/traefik/http/routers/shop/?recurse")
        wait_for(lambda: shop().startswith(b"404"), "the route is deleted")
