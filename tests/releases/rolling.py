"""Records what ``cloudctl run`` of a release writes: its cache, and the keys of ``--service``."""

from __future__ import annotations

import json
import platform
import shutil
from contextlib import ExitStack
from pathlib import Path

from minicloud import Client
from tests.support.cluster import nodes_in, wait_for
from tests.support.processes import START_LIMIT_S
from tests.support.services import service_in

LOCK = "rollout/shop/lock"
SETTINGS = {"shop/host": "db1", "shop/greeting": "grüß dich"}


def record_rollout(source: Path, folder: Path, kept: Path) -> None:
    with nodes_in(folder) as nodes, ExitStack() as stack:
        node = nodes.add("solo", bootstrap_expect=1).start(PYTHONPATH=str(source)).wait_ready()
        server = f"{node.host}:{node.http_port}"
        kv = stack.enter_context(Client(server))
        for key, value in SETTINGS.items():
            kv.put(key, value)

        def start(name: str) -> Path:
            arguments = ("shop/", "--cache", "cache", "--service", "shop", "--rollback", "3s")
            variables = {"MINICLOUD_SERVER": server, "PYTHONPATH": str(source)}
            stack.enter_context(service_in(folder / name, *arguments, **variables))
            return folder / name

        def wait_for_reports(*states: bytes) -> None:
            def found() -> list[bytes]:
                return sorted(item.value.split(b":")[0] for item in kv.list(f"{LOCK}/failed/"))

            wait_for(lambda: found() == list(states), f"the reports {states}", START_LIMIT_S)

        def recorded_states() -> list[str]:
            return sorted(json.loads(item.value)["state"] for item in kv.list(f"{LOCK}/instances/"))

        cache = start("failed") / "cache"
        wait_for(cache.exists, "the cache", START_LIMIT_S)
        shutil.copy(cache, kept / "run.cache")
        kv.put("shop/exit", "yes")
        wait_for_reports(b"failed")
        wait_for(lambda: LOCK not in kv, "the rollback has passed", START_LIMIT_S)
        (folder / "down").mkdir()
        (folder / "down" / "broken").touch()  # This program fails with any settings.
        start("down")
        wait_for_reports(b"down", b"failed")
        wait_for(lambda: recorded_states() == ["down", "failed"], "both records", START_LIMIT_S)
        keys = [item.document for item in kv.list("rollout/")]
    text = json.dumps(keys, indent=1).replace(platform.node(), "web")
    (kept / "rollout_keys.json").write_text(text + "\n", encoding="ascii")
