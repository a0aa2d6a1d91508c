"""Patroni runs two PostgreSQL servers, and chooses the primary by a lock in minicloud."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from attrs import frozen

from tests.interop.programs import BackgroundProgram, environment, needs
from tests.interop.relay import Relay
from tests.interop.store import ConsulStore, snippet
from tests.support.cluster import wait_for
from tests.support.ports import free_ports

INITDB = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
"""Debian keeps it off the PATH."""

pytestmark = [*needs("patroni"), pytest.mark.skipif(INITDB is None, reason="not installed: PostgreSQL")]

TIMES = {"ttl": 20, "loop_wait": 6, "retry_timeout": 7}
"""Patroni's shortest TTL. A primary that is cut off gives up 13 s after its last renewal, but its session has a TTL of 10 s.
So there would be two primaries unless a session lives for twice its TTL."""

STEP_LIMIT_S = 120
LOOK_INTERVAL_S = 0.2
PRIMARY, REPLICA = "f", "t"
"""Results of pg_is_in_recovery()."""


@frozen
class PatroniServer:
    """Patroni with its PostgreSQL."""

    patroni: BackgroundProgram
    data: Path
    port: int
    network: Relay

    def sql(self, statement: str) -> str | None:
        """Return the result, or None after an error."""
        psql = Path(INITDB).resolve().with_name("psql")
        command = [psql, "-XAtq", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-c", statement]
        variables = environment(self.data.parent, PGCONNECT_TIMEOUT="10")
        ended = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=STEP_LIMIT_S)
        return ended.stdout.strip() if ended.returncode == 0 else None

    @property
    def role(self) -> str | None:
        return self.sql("SELECT pg_is_in_recovery()")

    @property
    def notes(self) -> str | None:
        return self.sql("SELECT string_agg(note, ', ' ORDER BY id) FROM notes")

    def kill(self) -> None:
        """End both at once, like a power loss. PostgreSQL is not in Patroni's process group."""
        self.patroni.kill()
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            os.kill(int((self.data / "postmaster.pid").read_text().split()[0]), signal.SIGQUIT)


def unprivileged() -> dict[str, Any]:
    """Return the arguments of Popen that leave root, as which PostgreSQL does not run."""
    import pwd

    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []} if os.geteuid() == 0 else {}


@contextlib.contextmanager
def server(name: str, node_port: int) -> Iterator[PatroniServer]:
    # Only its owner can enter pytest's own folder.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as made, Relay(node_port) as network:
        folder, user = Path(made), unprivileged()
        os.chown(folder, user.get("user", -1), user.get("group", -1))
        api_port, closed_port, port = free_ports(3)
        rest = {
            "scope": "shop",
            "name": name,
            # Patroni asks the old primary before it promotes. Without that, as in a split network, only the lock protects.
            "restapi": {"listen": f"127.0.0.1:{api_port}", "connect_address": f"127.0.0.1:{closed_port}"},
            "bootstrap": {"dcs": TIMES, "initdb": ["no-sync", {"auth": "trust"}]},
            "postgresql": {
                **dict.fromkeys(("listen", "connect_address"), f"127.0.0.1:{port}"),
                "data_dir": str(folder / "data"),
                "bin_dir": str(Path(INITDB).resolve().parent),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB"},
                "basebackup": {"checkpoint": "fast"},
            },
            "watchdog": {"mode": "off"},
        }
        config = folder / "patroni.yml"
        config.write_text(snippet("patroni", network.port) + yaml.safe_dump(rest), encoding="utf-8")
        config.chmod(0o644)
        with BackgroundProgram([shutil.which("patroni"), str(config)], folder / f"{name}.log", {}, **user) as patroni:
            started = PatroniServer(patroni, folder / "data", port, network)
            try:
                yield started
            finally:
                started.kill()


@frozen
class PatroniPair:
    first: PatroniServer
    second: PatroniServer

    def wait_until(self, holds: Callable[[], object], what: str) -> None:
        """Wait until something holds. Meanwhile, there must never be two primaries."""

        def look() -> object:
            # The first is asked twice, because the roles may be swapped between two questions.
            assert not all(asked.role == PRIMARY for asked in (self.first, self.second, self.first)), "two primaries"
            return holds()

        wait_for(look, what, STEP_LIMIT_S, LOOK_INTERVAL_S)

    def write(self, primary: PatroniServer, note: str) -> None:
        self.wait_until(lambda: primary.role == PRIMARY, f"the primary for the note {note!r} is promoted")
        assert primary.sql(f"INSERT INTO notes (note) VALUES ('{note}')") is not None


@pytest.fixture
def pair(store: ConsulStore) -> Iterator[PatroniPair]:
    """A primary and its replica, each on its own node, with one note."""
    with server("first", store.ports[0]) as first:
        wait_for(lambda: b"first" in store.ask("GET", "kv/service/shop/leader?raw").body, "a leader", STEP_LIMIT_S, 0.2)
        with server("second", store.ports[1]) as second:
            both = PatroniPair(first, second)
            both.wait_until(lambda: first.sql("CREATE TABLE notes (id serial, note text)") is not None, "a table")
            both.write(first, "one")
            both.wait_until(lambda: second.notes == "one", "the replica has the note")
            yield both


def test_the_replica_is_promoted_when_the_primary_dies(store: ConsulStore, pair: PatroniPair) -> None:
    assert pair.second.role == REPLICA
    pair.first.kill()
    pair.write(pair.second, "two")
    assert pair.second.notes == "one, two"
    assert store.entries("service/shop/leader")["service/shop/leader"]["Value"] == b"second"
    assert list(store.entries("service/shop/members/")) == ["service/shop/members/second"]


def test_the_primary_stays_if_the_leader_freezes_just_before_a_renewal(store: ConsulStore, pair: PatroniPair) -> None:
    store.freeze_leader_before_renewal(pair.first.network)
    until = time.monotonic() + TIMES["ttl"] + TIMES["loop_wait"]
    pair.wait_until(lambda: time.monotonic() > until, "the session would have ended without its renewals")
    assert (pair.first.role, pair.second.role) == (PRIMARY, REPLICA)
    assert "demot" not in pair.first.patroni.log


def test_there_are_fail_overs_but_never_two_primaries_while_leaders_are_killed(
    store: ConsulStore, pair: PatroniPair
) -> None:
    first, second = pair.first, pair.second
    with store.losing_leaders() as killed:
        pair.wait_until(lambda: len(killed) >= 3, "a session would have ended without its renewals")
        assert (first.role, second.role) == (PRIMARY, REPLICA)
        assert "demot" not in first.patroni.log, "an election in minicloud is no reason for a fail-over"

        # The dangerous case: the old primary lives, and must give up before its lock goes to the other.
        first.network.is_cut = True
        pair.write(second, "two")
        first.network.is_cut = False
        pair.wait_until(lambda: first.notes == "one, two", "the old primary follows the new one")

        second.kill()
        pair.write(first, "three")
        assert first.notes == "one, two, three"
