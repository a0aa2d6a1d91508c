"""A program whose settings follow a simulated cluster, through its real routes."""

import json
from dataclasses import dataclass

from minicloud.client import AsyncSettings
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import SERVER

RECORDS = "rollout/shop/lock/instances/"


@dataclass(eq=False)
class Shop:
    port: int
    password: str = ""

    def __post_init__(self) -> None:
        if self.port < 0:
            raise ValueError(self.password)


class Program:
    """A program's client, and another one that writes its settings."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.kv = network.client(SERVER)
        self.writer = network.client(SERVER)
        self.node = network.servers[SERVER]

    def start(self, *prefixes: str, model: type = Shop, **options: object) -> AsyncSettings:
        return self.network.result(self.kv.settings(model, *prefixes or ["a/"], **options).start())

    def write(self, values: dict[str, object], **more: object) -> None:
        """Write the keys in one transaction, and let the settings follow. None deletes a key."""
        operations = [
            {"delete": {"key": key}} if value is None else {"put": {"key": key, "value": str(value), **more}}
            for key, value in values.items()
        ]
        self.network.result(self.writer.txn(then=operations))
        self.network.pass_time(0.5)

    def records(self) -> list[dict]:
        self.network.pass_time(0.2)
        return [json.loads(item.value) for item in self.network.result(self.writer.page(RECORDS)).items]

    def lose_cluster(self) -> None:
        del self.network.servers[SERVER]
        self.network.cut(SERVER)

    def regain_cluster(self) -> None:
        self.network.servers[SERVER] = self.node
