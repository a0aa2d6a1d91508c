"""Programs under ``cloudctl run --restart`` never have half of a transaction, although the leader dies."""

import time
from contextlib import ExitStack
from pathlib import Path

from minicloud import Client
from tests.support.cloudctl_cluster import CloudctlCluster
from tests.support.cluster import cluster_in
from tests.support.services import service_in

TRANSACTIONS = 200
KILL_AFTER = 100

NEW_SERVICE_EVERY = 33
"""Each start reads the settings in the midst of the transactions."""

PAUSE_S = 0.02
"""Between two transactions, while a service is starting."""


def change(kv: Client, number: int) -> None:
    """Write the number under both prefixes, and move a key from one to the other."""
    source, target = ("shared/", "shop/") if number % 2 else ("shop/", "shared/")
    kv.txn(
        then=[
            {"put": {"key": "shared/first", "value": str(number)}},
            {"put": {"key": "shop/second", "value": str(number)}},
            {"delete": {"key": f"{source}moved"}},
            {"put": {"key": f"{target}moved", "value": str(number)}},
        ]
    )


def state(number: object) -> dict[str, str]:
    return dict.fromkeys(("FIRST", "SECOND", "MOVED"), str(number))


def test_every_process_has_one_state_and_the_last_process_has_the_last(tmp_path: Path) -> None:
    admin_token = "t" * 32
    with ExitStack() as stack:
        cluster = stack.enter_context(cluster_in(tmp_path, CloudctlCluster, auth_token=admin_token, auth_reads=True))
        kv = stack.enter_context(Client(cluster.servers, token=admin_token, timeout_s=60))
        kv.remove_history_rule("", all=True)
        token = kv.create_token("shop", read_only=True, prefixes=["shared/", "shop/"]).secret
        connection = {"MINICLOUD_SERVER": cluster.servers, "AUTH_TOKEN": token}
        services = []
        for number in range(TRANSACTIONS + 1):
            change(kv, number)
            if number == KILL_AFTER:
                cluster.kill(cluster.leader())
            if number % NEW_SERVICE_EVERY == 0 and number + NEW_SERVICE_EVERY <= TRANSACTIONS:
                service = service_in(tmp_path / f"service{number}", "shared/", "shop/", "--timeout", "1m", **connection)
                services.append(stack.enter_context(service))
            if number == 0:
                services[0].wait_for_start(**state(0))
            if not services[-1].starts():
                time.sleep(PAUSE_S)
        for service in services:
            service.wait_for_start(**state(TRANSACTIONS))
            numbers = [int(settings["FIRST"]) for settings in service.starts()]
            assert service.starts() == [state(number) for number in numbers]
            assert numbers == sorted(set(numbers))
            assert service.quit(0) == 0
