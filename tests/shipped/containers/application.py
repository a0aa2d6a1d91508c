"""Follows "An application beside the demo" in docs/deployment.md, in a copy of the repository."""

from __future__ import annotations

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.shipped.containers.engine import TOP, Engine
from tests.shipped.containers.nodes import ask, put
from tests.shipped.containers.report import check, say, wait_for
from tests.shipped.containers.walkthrough import guide_blocks, run_commands

MARK = "beside-demo"
INSTANCES = 3

ROLLOUT_TIMEOUT_S = 180

CLOUDCTL = "docker compose exec node1 cloudctl"
MAKE_TYPO = f"{CLOUDCTL} put shop/folder /svr"
UNDO_IF_FAILED = f"{CLOUDCTL} rollout shop || {CLOUDCTL} undo shop/folder --yes"


def check_application(engine: Engine) -> None:
    say("the guide: an application beside the demo")
    engine.set(AUTH_TOKEN="")
    (start,) = guide_blocks("sh", MARK)
    with TemporaryDirectory() as temporary:
        clone = Path(temporary, "clone")
        _save_files(clone)
        run_commands(engine, start, clone)
        shops = [each for each in engine.ids() if _service_of(engine, each) == "shop"]
        check(f"there are {INSTANCES} instances", len(shops) == INSTANCES, shops)
        check("all serve once the wait has ended", _all_serve(engine, shops, "/"))

        run_commands(engine, MAKE_TYPO, clone)
        wait_for("each reports the typo", lambda: _count_reports() == INSTANCES, ROLLOUT_TIMEOUT_S)
        wait_for("all serve again", lambda: _all_serve(engine, shops, "/"))
        engine.run("restart", shops[0])
        wait_for("a restarted container serves despite the typo", lambda: _all_serve(engine, shops, "/"))
        wait_for("it has tried the typo, too", lambda: _count_reports() == INSTANCES, ROLLOUT_TIMEOUT_S)
        run_commands(engine, UNDO_IF_FAILED, clone)
        wait_for("the reports are gone", lambda: _count_reports() == 0)

        check("a good folder is stored", (response := put("node1", "shop/folder", b"/usr")).status == 200, response)
        wait_for("all move to it", lambda: _all_serve(engine, shops, "/bin/"), ROLLOUT_TIMEOUT_S)
        restarts = [engine.inspect(each)["RestartCount"] for each in shops]
        check("no container has ended on the way", not any(restarts), restarts)
        run_commands(engine, "docker compose down -v", clone)


def _save_files(clone: Path) -> None:
    shutil.copytree(TOP, clone, ignore=shutil.ignore_patterns(".*", "__pycache__", "data", "tests"))
    shutil.copy(TOP / ".dockerignore", clone)
    (clone / "shop").mkdir(exist_ok=True)
    for language, name in (("dockerfile", "shop/Dockerfile"), ("yaml", "compose.override.yml")):
        (text,) = guide_blocks(language, MARK)
        (clone / name).write_text(text, encoding="utf-8")


def _service_of(engine: Engine, container: str) -> str:
    return engine.inspect(container)["Config"]["Labels"]["com.docker.compose.service"]


def _all_serve(engine: Engine, containers: list[str], path: str) -> bool:
    request = f"from urllib.request import urlopen; urlopen('http://127.0.0.1:8000{path}', timeout=5)"
    return all(engine.execute(each, "python", "-c", request).returncode == 0 for each in containers)


def _count_reports() -> int:
    return len(ask("node1", "GET", "/kv?prefix=rollout/shop/lock/failed/").json()["items"])
