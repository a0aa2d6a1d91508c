"""``consul kv``, ``consul lock`` and ``consul watch``."""

import base64
import contextlib
import json
import shlex
import time
from pathlib import Path

from tests.interop.programs import TOKEN, BackgroundProgram, needs, real_consul, run, shell
from tests.interop.relay import Relay
from tests.interop.store import ConsulStore, example, snippet
from tests.support.cluster import wait_for

pytestmark = needs("consul", "curl")

JOB = """\
touch "running/$NAME"
until [ -e "may-end/$NAME" ]; do sleep 0.1; done
rm "running/$NAME"
"""

SESSION_LIFE_S = 30
"""How long a session of ``consul lock`` lasts without a renewal: twice its TTL."""

TIME_TO_INTRUDE_S = 2
"""How long contenders get to take a lock that they must not get."""


def save_script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}", encoding="utf-8")
    path.chmod(0o755)


def test_both_interfaces_see_the_same_key(store: ConsulStore, tmp_path: Path) -> None:
    cluster = store.nodes
    printed = run(shell(snippet("consul-kv", store.port).replace("curl", "curl -s")), tmp_path, store.variables)
    assert printed.strip() == example("consul-kv").output.text.strip()
    native = cluster.members[cluster.leader()].ask("GET", "/kv/config/color", Authorization=f"Bearer {TOKEN}")
    assert native.revision == store.entries("config/")["config/color"]["ModifyIndex"]


def test_keys_are_written_listed_checked_and_deleted(store: ConsulStore, tmp_path: Path) -> None:
    def kv(arguments: str, status: int = 0) -> str:
        return run(["consul", "kv", *shlex.split(arguments)], tmp_path, store.variables, status)

    kv("put -flags 42 app/color blue")
    kv("put 'app/sizes/extra large' é")
    assert kv("get -recurse app/").splitlines() == ["app/color:blue", "app/sizes/extra large:é"]
    assert kv("get -keys app/").splitlines() == ["app/color", "app/sizes/"]
    details = dict(line.split() for line in kv("get -detailed app/color").splitlines())
    assert (details["Flags"], details["Value"]) == ("42", "blue")

    kv(f"put -cas -modify-index {details['ModifyIndex']} app/color red")
    assert "CAS failed" in kv(f"put -cas -modify-index {details['ModifyIndex']} app/color green", status=1)
    assert "CAS failed" in kv(f"delete -cas -modify-index {details['ModifyIndex']} app/color", status=1)
    assert "403" in kv("put -token wrong app/color green", status=1)
    assert kv("get app/color") == "red\n"

    kv("delete app/color")
    assert "No key exists" in kv("get app/color", status=1)
    kv("delete -recurse app/")
    assert store.entries("") == {}


def take_turns(store: ConsulStore, folder: Path, command: str, places: int) -> None:
    """Start a command more often than it may run at once, and end its jobs one by one."""
    for name in ("running", "may-end"):
        (folder / name).mkdir()
    save_script(folder / command.split()[-1], JOB)

    def running() -> list[str]:
        names = sorted(path.name for path in (folder / "running").iterdir())
        assert len(names) <= places
        return names

    with contextlib.ExitStack() as stack:
        left = {
            name: stack.enter_context(
                BackgroundProgram(shell(command), folder / f"{name}.log", store.variables | {"NAME": name})
            )
            for name in "abcd"[: places + 2]
        }
        wait_for(lambda: len(store.ask("GET", "session/list").json()) == len(left), "all contend for the lock")
        while left:
            wait_for(lambda: len(running()) == min(places, len(left)), "all places are taken")
            time.sleep(TIME_TO_INTRUDE_S * (len(left) > places))
            name = running()[0]
            (folder / "may-end" / name).touch()
            assert left.pop(name).wait() == 0
    assert [key for key, entry in store.entries("locks/").items() if "Session" in entry] == []


def test_a_lock_runs_one_job_at_a_time(store: ConsulStore, tmp_path: Path) -> None:
    take_turns(store, tmp_path, snippet("consul-lock", store.port), places=1)


def test_a_semaphore_runs_two_jobs_at_a_time(store: ConsulStore, tmp_path: Path) -> None:
    take_turns(store, tmp_path, snippet("consul-semaphore", store.port), places=2)


def test_a_job_keeps_its_lock_if_the_leader_freezes_just_before_a_renewal(store: ConsulStore, tmp_path: Path) -> None:
    command = snippet("consul-lock", store.port)
    save_script(tmp_path / command.split()[-1], "touch running; until [ -e may-end ]; do sleep 0.1; done; touch done")
    with Relay(store.port) as network:
        variables = store.variables | {"CONSUL_HTTP_ADDR": f"127.0.0.1:{network.port}"}
        with BackgroundProgram(shell(command), tmp_path / "lock.log", variables) as holder:
            wait_for((tmp_path / "running").exists, "the job runs")
            store.freeze_leader_before_renewal(network)
            time.sleep(SESSION_LIFE_S)
            (tmp_path / "may-end").touch()
            assert holder.wait() == 0
    assert (tmp_path / "done").exists()


def test_a_watch_sees_each_change_under_its_prefix_and_no_other(store: ConsulStore, tmp_path: Path) -> None:
    save_script(tmp_path / "reload.sh", "cat > keys.new; cat keys.new >> calls; mv keys.new keys.json\n")

    def wait_until_it_has(expected: dict[str, bytes]) -> None:
        def seen() -> dict[str, bytes]:
            entries = json.loads((tmp_path / "keys.json").read_bytes()) or []
            return {entry["Key"]: base64.b64decode(entry["Value"]) for entry in entries}

        wait_for(lambda: (tmp_path / "keys.json").exists() and seen() == expected, f"the watch shows {expected}")

    with BackgroundProgram(shell(snippet("consul-watch", store.port)), tmp_path / "watch.log", store.variables):
        steps = [
            ("PUT", "other", b"1", {}),
            ("PUT", "config/a", b"1", {"config/a": b"1"}),
            ("PUT", "config/b", b"1", {"config/a": b"1", "config/b": b"1"}),
            ("PUT", "other", b"2", {"config/a": b"1", "config/b": b"1"}),
            ("PUT", "config/b", b"2", {"config/a": b"1", "config/b": b"2"}),
            ("DELETE", "config/a", b"", {"config/b": b"2"}),  # The newest ModifyIndex stays as it is.
            ("DELETE", "config/b", b"", {}),
        ]
        for method, key, value, expected in steps:
            assert store.ask(method, f"kv/{key}", value).json() is True
            wait_until_it_has(expected)
    assert len((tmp_path / "calls").read_bytes().splitlines()) == 1 + sum(key != "other" for _, key, *_ in steps)


def test_keys_move_from_a_real_consul_with_their_flags(store: ConsulStore, tmp_path: Path) -> None:
    def content(source: ConsulStore) -> dict[str, tuple[bytes, int]]:
        return {key: (entry["Value"], entry["Flags"]) for key, entry in source.entries("").items()}

    with real_consul(tmp_path) as port:
        old = ConsulStore((port, port), None)
        for path, value in (("folder/", b""), ("a%20b/%C3%A9", bytes(range(256))), (f"c?flags={2**64 - 1}", b"c")):
            old.ask("PUT", f"kv/{path}", value)
        steps = snippet("consul-move", store.port).replace("127.0.0.1:8500", f"127.0.0.1:{port}")
        run(shell(steps), tmp_path, store.variables | {"OLD_TOKEN": TOKEN})
        assert content(store) == content(old)
    assert len(content(store)) == 3
