"""Four programs that go on running while an operator follows the guides.

They share the folder ``shop-client``. Each uses minicloud once more for every change that it gets,
and then writes the value into the file ``NAME.seen``.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from tests.support.terminal import Terminal

LIMIT_S = 120
"""Until a program has reacted, on a busy machine."""

CLOUDCTL = "cloudctl --client shop-client"

COMMANDS = {
    "run": f"{CLOUDCTL} run shop/config/ --restart --pass-connection -- sh service.sh",
    "watch": f"{CLOUDCTL} watch shop/config/ --initial --batch --retry --pass-connection -- sh handler.sh",
    "lock": f"{CLOUDCTL} lock shop/lock --ttl 30s -- sh job.sh",
    "mirror": "env MINICLOUD_CLIENT=shop-client python mirror.py",
}

SCRIPTS = {
    "service.sh": """
cloudctl put shop/seen/run "$STEP" && echo "$STEP" > run.seen
exec sleep 3600
""",
    "handler.sh": "cloudctl get shop/config/step > watch.seen",
    # The write has the lock's fence.
    "job.sh": """
while sleep 0.1; do
  if [ -e lock.asked ]; then
    cloudctl put shop/seen/lock "$(cat lock.asked)" || exit
    mv lock.asked lock.seen
  fi
done
""",
    "mirror.py": """
import time
from pathlib import Path
from minicloud import Client

with Client.from_env() as kv, kv.mirror("shop/config/") as config:
    seen = None
    while True:
        if config["step"] != seen:
            seen = config["step"]
            kv.put("shop/seen/mirror", seen)
            Path("mirror.seen").write_bytes(seen)
        time.sleep(0.1)
""",
}

KEYS = ["shop/config/step", "shop/seen/lock", "shop/seen/mirror", "shop/seen/run"]
"""Their permanent keys."""


class Applications:
    """``run``: runs commands in the operator's terminal, and asserts that they succeed."""

    def __init__(self, terminal: Terminal, run: Callable[[str], str]) -> None:
        self._folder = terminal.folder
        self._run = run

    def install(self) -> None:
        for name, text in SCRIPTS.items():
            (self._folder / name).write_text(text)
        self._run("cloudctl token create shop --prefix shop/ --to shop-client")
        self._run("cloudctl put shop/config/step installed")
        self.start(*COMMANDS)
        self.check("started")

    def start(self, *names: str) -> None:
        for name in names:
            (self._folder / f"{name}.status").unlink(missing_ok=True)
            program = f"unset MINICLOUD_CLIENT; {COMMANDS[name]}; echo $? > {name}.status"
            self._run(f"( ({program}) < /dev/null > {name}.log 2>&1 & )")

    def check(self, step: str) -> None:
        """Change a setting. Three programs must get it, and the fourth must still have its lock."""
        self._run(f"cloudctl put shop/config/step {step}\necho {step} > question\nmv question lock.asked")
        for name in COMMANDS:
            self.wait_for_value(name, step)

    def wait_for_value(self, name: str, step: str) -> None:
        self._wait(name, lambda: self._read(f"{name}.seen") == step or self._read(f"{name}.status"))
        assert not self._read(f"{name}.status"), f"{name} has ended before {step!r}:\n{self._read(f'{name}.log')}"

    def wait_for_renewal(self) -> None:
        """A lock that can no longer be renewed would pass :meth:`check` until it expires."""
        assert self._run("cloudctl watch shop/lock --count 1").startswith("put"), self._read("lock.log")

    def wait_for_end(self, name: str) -> str:
        """Return the messages of a program that the guide says to start again."""
        self._wait(name, lambda: self._read(f"{name}.status"))
        assert self._read(f"{name}.status") != "0"
        return self._read(f"{name}.log")

    def _wait(self, name: str, is_done: Callable[[], object]) -> None:
        deadline = time.monotonic() + LIMIT_S
        while not is_done():
            assert time.monotonic() < deadline, f"{name} does not react:\n{self._read(f'{name}.log')}"
            time.sleep(0.05)

    def _read(self, name: str) -> str:
        file = self._folder / name
        return file.read_text().strip() if file.exists() else ""
