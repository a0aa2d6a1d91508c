"""Follows ``docs/passwords.md`` on a cluster from ``init``: through a leak, a total loss and a rebuild.

The backups are those of ``docs/production.md``, with the real ``age``. The leak is that of
``docs/leaks.md``, and the rebuild that of ``docs/backups.md``.
"""

import json
import shlex
import shutil
import sys
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from tests.shipped.guides.answering import answering
from tests.shipped.guides.example_runner import ExampleRunner
from tests.shipped.guides.output import plain
from tests.shipped.guides.production_operator import without_installation
from tests.support import document
from tests.support.cluster import NAMES, Cluster, wait_for
from tests.support.document import Example
from tests.support.processes import TOP, begin
from tests.support.terminal import Terminal
from tests.surroundings.places import cluster_from_init

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.skipif(sys.platform != "linux", reason="the script for backups is for Linux"),
    pytest.mark.skipif(shutil.which("age") is None, reason="age is not installed"),
]

GUIDE = "docs/passwords.md"

LEAKED = " leaked-hunter2 $HOME\\n"
FRESH = "fresh-hunter2"
MARKER = "hunter2"
"""Both passwords have this text. The first also has characters that a careless command would change."""

FORGET_LIMIT_S = 300
"""The guide promises that the nodes have cleared their files by then."""

MACHINES = ("web1", "web2", "web3")
SERVER = """\
#!/bin/sh
printf %s "$DB_HOST:$DB_PASSWORD" > seen.new && mv seen.new seen
exec sleep 3600
"""


def example_with(guide: str, words: str) -> Example:
    return next(each for each in document.examples(guide) if words in each.block.text)


def files_with(value: str, *folders: Path) -> list[Path]:
    """Return the files that contain a value: as it is, or in base64, as in a node's log."""
    forms = (value.encode(), b64encode(value.encode()))
    found = []
    for path in (path for folder in folders for path in folder.rglob("*")):
        try:
            if path.is_file() and any(map(path.read_bytes().count, forms)):
                found.append(path)
        except FileNotFoundError:  # A node has deleted it meanwhile.
            continue
    return found


class Administrator(ExampleRunner):
    """The administrator at a terminal. Each machine of the service is a folder."""

    def __init__(self, terminal: Terminal) -> None:
        super().__init__([*document.examples(GUIDE), example_with("docs/leaks.md", "cloudctl forget")])
        self.terminal = terminal
        self.folder = terminal.folder
        terminal.paste('export MINICLOUD_CLIENT="$PWD/prod/client"')

    def run(self, commands: str) -> str:
        """Run commands, and stop at the first that fails."""
        output = self.terminal.paste(f"(set -e\n{commands.strip()}\n)")
        assert self.terminal.status == 0, f"{commands}\n{output}"
        return plain(output)

    def follow_production(self, words: str, guide: str = "docs/production.md") -> str:
        """Run an example for a production cluster, with this test's folders in place of the system's."""
        commands = document.cron_commands(example_with(guide, words).block.text)
        commands = without_installation(commands)
        commands = commands.replace("configs/", f"{TOP}/configs/").replace("/opt/minicloud/bin/", "bin/")
        commands = commands.replace("/var/lib/prometheus/node-exporter/", "")
        return self.run(commands.replace("/var/backups/", "backups/").replace("$(date +%a)", "Mon"))

    @contextmanager
    def service(self, command: str) -> Iterator[None]:
        """Run an instance on each machine during the block."""
        with ExitStack() as stack:
            for name in MACHINES:
                machine = self.folder / name
                shutil.copytree(self.folder / "shop-client", machine / "shop-client", dirs_exist_ok=True)
                (machine / "seen").unlink(missing_ok=True)
                (machine / "server").write_text(SERVER)
                (machine / "server").chmod(0o755)
                process = begin(shlex.split(command), machine, machine / "log", machine / "log")
                stack.callback(process.wait)
                stack.callback(process.terminate)
            wait_for(lambda: all((self.folder / name / "seen").exists() for name in MACHINES), "all have started", 120)
            yield

    def settings_in_use(self) -> set[str]:
        return {(self.folder / name / "seen").read_text() for name in MACHINES}

    def cached_passwords(self) -> set[str]:
        caches = [json.loads((self.folder / name / "shop.cache").read_bytes()) for name in MACHINES]
        return {b64decode(value).decode() for cache in caches for value in cache["values"]["secrets/shop/"].values()}


def set_up(reader: Administrator) -> None:
    (reader.folder / "shop.yaml").write_text(example_with("docs/settings.md", "host: db1").block.text)
    assert MARKER not in reader.follow("--prompt", typed=LEAKED)
    reader.follow("apply shop.yaml --prefix shop/ --yes")
    reader.follow("token create pipeline")
    reader.run("mkdir bin backups")
    for words in ("token create backup", "install configs/backup.sh", "0 3 * * *"):
        reader.follow_production(words)


def run_the_pipeline(reader: Administrator, commands: str, host: str) -> None:
    """Change a setting in git. The pipeline has a log instead of a terminal, and only its own token."""
    (reader.folder / "shop.yaml").write_text(f"db:\n  host: {host}\n")
    log = reader.run(f"(unset MINICLOUD_CLIENT; {commands}) < /dev/null > pipeline.log 2>&1\ncat pipeline.log")
    assert host in log and MARKER not in log
    for command in ("get secrets/shop/db/password", "history --prefix secrets/shop/", "export", "backup -"):
        refused = reader.terminal.paste(f"cloudctl --client pipeline-client {command}")
        assert "may not" in refused and MARKER not in refused
    assert MARKER not in reader.run("cloudctl --client pipeline-client export rollout/shop/")


def clean_up_after_a_leak(reader: Administrator) -> None:
    reader.follow("--prompt", typed=FRESH)
    assert MARKER not in reader.follow("cloudctl rollout shop --wait")
    assert reader.settings_in_use() == {f"db2:{FRESH}"}
    reader.follow("--diff")

    data_folders = [reader.folder / "prod" / name / "data" for name in NAMES]
    assert all(files_with(LEAKED, folder) for folder in data_folders), "the search can find a password"
    assert "other keys" in reader.follow("cloudctl forget --prefix")
    wait_for(lambda: not files_with(LEAKED, *data_folders), "the nodes have cleared their files", FORGET_LIMIT_S, 1)
    assert "leaked" not in reader.run("cloudctl history --show-secrets --full")
    assert reader.cached_passwords() == {FRESH}
    reader.follow_production("0 3 * * *")


def lose_all_nodes_and_rebuild(reader: Administrator, cluster: Cluster) -> None:
    backup = reader.folder / "backups/minicloud-Mon.ndjson.age"
    good = backup.read_bytes()
    cluster.kill(*NAMES)
    reader.run("rm -r prod/node?/data")
    reader.terminal.paste(f"bin/minicloud-backup backup-client backup.pub {backup} < /dev/null")
    assert reader.terminal.status != 0
    assert (list(backup.parent.iterdir()), backup.read_bytes()) == ([backup], good)
    assert not files_with(FRESH, backup.parent)

    reader.follow_production("prod/node1/secret", "docs/backups.md")
    cluster.start(*NAMES)
    cluster.wait_ready()
    cluster.wait_voters(*NAMES)
    shutil.copy(backup, reader.folder)
    assert "is encrypted with age" in reader.terminal.paste(f"cloudctl restore {backup.name} --all --yes")
    restore = example_with("docs/backups.md", "prod/client restore").block.text
    assert "These tokens work again: backup, pipeline, shop." in reader.run(answering("y", restore))


def change_the_user_and_the_password(reader: Administrator) -> None:
    quoted = "password: 'correct horse #2'"
    assert f"`{quoted}`" in document.read(GUIDE)
    editor = shlex.join(["sed", "-i", f"s/password: .*/{quoted}\\n  user: 'shop2'/"])
    command = reader.read("cloudctl edit").block.text.strip()
    preview = reader.run(f"VISUAL={shlex.quote(editor)} {command} --yes")
    assert "+ secrets/shop/db/user" in preview
    assert "~ secrets/shop/db/password" in preview and "0 deleted" in preview
    assert "horse" not in preview and MARKER not in preview
    assert reader.run("cloudctl get secrets/shop/db/password").strip() == "correct horse #2"


def move_a_password(reader: Administrator) -> None:
    reader.run(f"cloudctl put shop/mail/password mail-{MARKER}")
    history = "cloudctl --client pipeline-client history --prefix shop/ --diff --show-secrets"
    assert MARKER in reader.run(history)
    assert MARKER not in reader.follow("cloudctl move")
    assert MARKER not in reader.run(history)
    assert MARKER in reader.run("cloudctl get secrets/shop/mail/password")


def test_a_password_goes_through_a_leak_a_total_loss_and_a_rebuild(tmp_path: Path) -> None:
    assert {each.block.mark for each in document.examples(GUIDE)} == {"passwords"}
    with cluster_from_init(tmp_path) as (cluster, _), closing(Terminal(tmp_path, ())) as terminal:
        reader = Administrator(terminal)
        set_up(reader)
        instance = reader.read("--service shop").block.text
        pipeline = reader.read("--client pipeline-client --wait").block.text
        with reader.service(instance):
            run_the_pipeline(reader, pipeline, "db2")
            assert reader.settings_in_use() == {f"db2:{LEAKED}"}
            clean_up_after_a_leak(reader)

        lose_all_nodes_and_rebuild(reader, cluster)
        reader.run("rm web?/shop.cache")
        with reader.service(instance):
            assert reader.settings_in_use() == {f"db2:{FRESH}"}
            run_the_pipeline(reader, pipeline, "db3")
            assert reader.settings_in_use() == {f"db3:{FRESH}"}
        change_the_user_and_the_password(reader)
        move_a_password(reader)
        assert reader.unread == []
