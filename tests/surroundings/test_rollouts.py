"""The three instances of the guide to safe changes keep serving: in all surroundings, and as gunicorn behind nginx."""

import shlex
import sys
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event

import pytest
from attrs import frozen

from minicloud import Client
from tests.shipped.guides.nginx import running_nginx
from tests.shipped.guides.output import matches
from tests.support.cluster import TIMEOUT_S, wait_for
from tests.support.document import examples
from tests.support.plain_http import NoResponse, NotSent, ask_once
from tests.support.ports import free_ports
from tests.support.processes import CLOUDCTL, begin, run
from tests.surroundings.places import SURROUNDINGS, Surroundings, cluster_from_init

pytestmark = pytest.mark.thorough

EXAMPLES = {example.block.mark: example for example in examples("docs/rollouts.md")}
ROLLOUT_LIMIT_S = 180


def arguments_of(mark: str) -> list[str]:
    return shlex.split(EXAMPLES[mark].block.text)[1:]


def pool_at(port: int) -> int | None:
    try:
        response = ask_once(port, "GET", "/")
    except (NotSent, NoResponse):
        return None
    return int(response.body) if response.status == 200 else None


@frozen
class Shop:
    folder: Path
    ports: list[int]

    def pools(self) -> list[int | None]:
        return [pool_at(port) for port in self.ports]

    def counts(self, text: str) -> list[int]:
        return [(self.folder / f"{port}.log").read_text(encoding="utf-8").count(text) for port in self.ports]

    def wait_until_all_log(self, text: str, times: int = 1) -> None:
        wait_for(lambda: self.counts(text) == [times] * 3, text, ROLLOUT_LIMIT_S)


@contextmanager
def shop_in(folder: Path, variables: Mapping[str, str], adapt: Callable[[str], str] = str) -> Iterator[Shop]:
    """Run the guide's lines, with free ports, until each first process has passed."""
    (folder / "shop.py").write_text(EXAMPLES["shop.py"].block.text, encoding="utf-8")
    lines = adapt(EXAMPLES["rollout-instances"].block.text).splitlines()
    shop = Shop(folder, free_ports(3))
    with ExitStack() as stack:
        for line, shown, port in zip(lines, ("8001", "8002", "8003"), shop.ports, strict=True):
            words = [sys.executable if word == "python" else word for word in line.replace(shown, str(port)).split()]
            log = folder / f"{port}.log"
            process = begin(words, folder, log, log, **variables)
            stack.callback(process.wait)
            stack.callback(process.kill)
        wait_for(lambda: len(list(folder.glob("*.cache"))) == 3, "all have passed", ROLLOUT_LIMIT_S)
        yield shop


@contextmanager
def steadily(ask: Callable[[], object]) -> Iterator[list]:
    """Call a function again and again during the block, and collect its results."""
    results = []
    is_over = Event()

    def repeat() -> None:
        while not is_over.wait(0.02):
            results.append(ask())

    with ThreadPoolExecutor(1) as pool:
        repeating = pool.submit(repeat)
        try:
            yield results
        finally:
            is_over.set()
        repeating.result()


def undo_the_typo(admin: Client, shop: Shop) -> None:
    restarts = shop.counts("Restarting")
    admin.undo("shop/pool")
    shop.wait_until_all_log("It goes on.")
    wait_for(lambda: admin.count("rollout/") == 6, "three records with their memories, and no lock and no report")
    assert shop.counts("Restarting") == restarts


def test_gunicorn_behind_nginx_fails_no_request(tmp_path: Path) -> None:
    def with_gunicorn(lines: str) -> str:
        """The watched time is the default, which fits the defaults of nginx."""
        return lines.replace("--rollback 3s", "").replace("shop.py ", "-m gunicorn shop:app --bind 127.0.0.1:")

    with ExitStack() as stack:
        cluster, folder = stack.enter_context(cluster_from_init(tmp_path))
        admin = Client(folder.servers, token=folder.token, ca_file=folder.ca_file, timeout_s=TIMEOUT_S)
        stack.enter_context(admin).put("shop/pool", "5")
        assert run(tmp_path, CLOUDCTL, *arguments_of("rollout-token"), "--client", folder.path).returncode == 0
        shop = stack.enter_context(shop_in(tmp_path, {"HOME": str(tmp_path)}, with_gunicorn))
        (port,) = free_ports(1)
        servers = " ".join(f"server 127.0.0.1:{each};" for each in shop.ports)
        config = f"upstream shop {{ {servers} }} server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://shop; }} }}"
        stack.enter_context(running_nginx(tmp_path, config, port))
        with steadily(lambda: pool_at(port)) as pools:
            admin.put("shop/pool", "6")
            wait_for(lambda: any(shop.counts("Restarting")), "the first restart")
            cluster.kill(cluster.leader())
            shop.wait_until_all_log("has passed")
            assert shop.pools() == [6, 6, 6]
            admin.put("shop/pool", "1O")
            shop.wait_until_all_log("has passed", times=2)
            assert admin.count("rollout/shop/lock/failed/") == 3
            undo_the_typo(admin, shop)
    assert set(pools) == {5, 6}


@pytest.mark.sampled("surroundings")
@pytest.mark.parametrize("surroundings", SURROUNDINGS)
def test_two_of_three_serve_through_a_typo(surroundings: Surroundings, tmp_path: Path) -> None:
    with surroundings(tmp_path) as place:

        def follow(line: str, status: int = 0) -> str:
            done = run(tmp_path, CLOUDCTL, *place.options, *shlex.split(line)[1:], **place.variables)
            assert done.returncode == status, done.stderr
            return done.stdout + done.stderr

        def shows_table() -> bool:
            table = EXAMPLES["rollout-table"]
            return matches(table.output.text, follow(f"{table.block.text} -o table", status=4))

        def with_job_options(lines: str) -> str:
            return lines.replace(" -- ", " ".join(["", *place.job_options, "-- "]))

        place.admin.put("shop/pool", "5")
        follow(EXAMPLES["rollout-token"].block.text)
        with shop_in(tmp_path, place.variables, with_job_options) as shop, steadily(shop.pools) as samples:
            place.admin.put("shop/pool", "1O")
            shop.wait_until_all_log("has passed")
            wait_for(shows_table, "the last instance has written its record")
            undo_the_typo(place.admin, shop)
            (tmp_path / "shop.yaml").write_text("pool: 6\n", encoding="utf-8")
            for line in EXAMPLES["rollout-pipeline"].block.text.split("&&"):
                follow(line)
            assert shop.pools() == [6, 6, 6]
    assert max(pools.count(None) for pools in samples) == 1
