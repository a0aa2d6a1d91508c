"""``run --rollback``, ``--health`` and ``--rolling`` with real programs. Tests without a mark also run on Windows."""

import json
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from minicloud import Client
from tests.support.cluster import Node, nodes_in, wait_for
from tests.support.person import CTRL_C, HANDLES_CTRL_C, Person
from tests.support.ports import free_ports
from tests.support.processes import CLOUDCTL, START_LIMIT_S, run
from tests.support.recording_program import STATUS_OF_FAILED_START
from tests.support.services import Service, service_in
from tests.support.threaded_server import ReceivedRequest, Reply, ThreadedServer

pytestmark = pytest.mark.takes_turns

posix = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signals")

TOKEN = "of-the-administrator"
LOCK = "rollout/shop/lock"
REPORTS = f"{LOCK}/failed/"
ROLLING = ("--rolling", LOCK)
WATCHED = ("--rollback", "10s" if sys.platform == "win32" else "3s")
"""A program that fails must get that far in this time, even on a busy machine. Under Wine, Python
takes several times as long to start."""
HARDLY_WATCHED = ("--rollback", "100ms")

Start = Callable[..., Service]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with nodes_in(tmp_path) as cluster:
        yield cluster.add("solo", bootstrap_expect=1, auth_token=TOKEN, auth_reads=False).start().wait_ready()


@pytest.fixture
def kv(node: Node) -> Iterator[Client]:
    with Client(f"{node.host}:{node.http_port}", token=TOKEN) as client:
        client.put("shop/host", "db1")
        yield client


@pytest.fixture
def start(node: Node, kv: Client, tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts an instance in a folder of that name. Its token has the least rights."""
    token = kv.create_token("shop", prefixes=LOCK, read_prefixes="shop/", raw_prefix=True).secret
    variables = {"MINICLOUD_SERVER": f"{node.host}:{node.http_port}", "AUTH_TOKEN": token}
    with ExitStack() as stack:

        def start(name: str, *options: str, **more: object) -> Service:
            arguments = ("shop/", "--cache", "cache", *options)
            return stack.enter_context(service_in(tmp_path / name, *arguments, **variables | more))

        yield start


def passed(service: Service) -> Service:
    """Wait until the first process has passed."""
    wait_for((service.folder / "cache").exists, "the cache", START_LIMIT_S)
    service.wait_for_event("started")
    return service


def kill(service: Service) -> None:
    service.process.kill()
    service.process.wait()


def wait_for_reports(kv: Client, *lines: str) -> None:
    def are_there() -> bool:
        return [item.value.decode() for item in kv.list(REPORTS)] == list(lines)

    wait_for(are_there, f"the reports {lines}", START_LIMIT_S)


def python(text: str) -> tuple[str, ...]:
    return (sys.executable, "-I", "-S", "-c", f"import os, signal, subprocess, sys, time\n{text}")


def test_a_typo_is_survived_and_so_is_a_reboot_while_it_is_stored(kv: Client, start: Start) -> None:
    good = {"HOST": "db1"}
    bad = {"HOST": "db1", "EXIT": "secret"}
    service = passed(start("one", *WATCHED))
    before = kv.head("shop/host")
    typo = kv.put("shop/exit", "secret").revision
    service.wait_for_message("has passed")
    assert f"Revision {typo} has failed: the program ended with status 9. Changed: APP_EXIT." in service.messages()
    assert "secret" not in service.messages()
    assert service.starts() == [good, bad, good]
    kill(service)

    rebooted = start("rebooted", *WATCHED, *ROLLING, "--cache", "../one/cache")
    rebooted.wait_for_message("has passed")
    wait_for_reports(
        kv, f"failed: revision {typo}: the program ended with status 9 (runs revision {before}, lacks APP_EXIT)"
    )
    kv.delete("shop/exit")
    wait_for_reports(kv)
    assert rebooted.quit(7) == 7
    assert rebooted.starts() == [bad, good]


@pytest.mark.always
def test_a_pipeline_sees_a_typo_and_a_new_machine_starts_with_what_has_worked(
    node: Node, kv: Client, start: Start, tmp_path: Path
) -> None:
    pipeline = kv.create_token("pipeline", read_prefixes="rollout/shop/").secret

    def rollout(expected: int) -> tuple[int, list[dict]]:
        options = ("--wait", "3m", "--expect", str(expected), "-o", "json", "-s", f"{node.host}:{node.http_port}")
        done = run(tmp_path, CLOUDCTL, "rollout", "shop", *options, AUTH_TOKEN=pipeline)
        return done.returncode, json.loads(done.stdout)["services"][0]["instances"]

    first = passed(start("first", *WATCHED, "--service", "shop"))
    kv.put("shop/exit", "secret")
    status, (instance,) = rollout(1)
    assert (status, instance["reason"]) == (4, "the program ended with status 9")
    first.wait_for_message("has passed")
    new = passed(start("new", *WATCHED, "--service", "shop"))
    assert new.starts()[0] == {"HOST": "db1"}
    assert not any(b"secret" in item.value or b"db1" in item.value for item in kv.list("rollout/"))
    kv.apply("shop/", {"host": "db2"}, exact=True)
    assert rollout(2)[0] == 0
    assert first.starts()[-1] == new.starts()[-1] == {"HOST": "db2"}


@pytest.mark.always
def test_a_rendered_file_takes_part_in_a_rollout(node: Node, kv: Client, start: Start, tmp_path: Path) -> None:
    template, file = tmp_path / "app.j2", tmp_path / "conf/app.conf"
    template.write_text("{{ folder() | join(' ') }} {{ APP_HOST }}")
    file.parent.mkdir()

    def rollout() -> tuple[int, dict]:
        options = ("--wait", "3m", "--expect", "1", "-o", "json", "-s", f"{node.host}:{node.http_port}")
        done = run(tmp_path, CLOUDCTL, "rollout", "shop", *options, AUTH_TOKEN=TOKEN)
        return done.returncode, json.loads(done.stdout)["services"][0]["instances"][0]

    service = passed(start("one", *WATCHED, "--service", "shop", "--template", str(template), str(file)))
    kv.put("shop/host", "db;2")
    status, instance = rollout()
    assert (status, instance["state"], file.read_text()) == (4, "refused", "host db1")
    assert "{{ APP_HOST }} prints a special character" in instance["reason"]

    kv.apply("shop/", {"HOST": "db1"}, exact=True)  # This changes the file, but no variable.
    assert (rollout()[0], file.read_text()) == (0, "HOST db1")
    (record,) = kv.list(f"{LOCK}/instances/")
    assert not json.loads(record.value).get("ineffective_keys")
    assert f"Changed: {file}." in service.messages()

    kv.put("shop/exit", "1")
    assert rollout()[0] == 4
    wait_for(lambda: len(service.starts()) == 4, "the rollback", START_LIMIT_S)
    assert file.read_text() == "HOST db1"

    file.parent.rename(tmp_path / "elsewhere")
    kv.apply("shop/", {"HOST": "db2"}, exact=True)
    service.wait_for_message("has failed: cloudctl cannot write")
    assert len(service.starts()) == 4


@pytest.mark.always
@posix
def test_a_new_machine_names_the_revision_of_a_delete_that_has_failed(kv: Client, start: Start) -> None:
    needs_host = ("sh", "-c", 'test "$APP_HOST" && exec "$@"', "sh")
    kv.put("shop/other", "1")
    first = passed(start("first", *WATCHED, "--service", "shop", parent=needs_host))
    deleted = kv.delete("shop/host").revision
    first.wait_for_message("has passed")
    new = start("new", *WATCHED, "--service", "shop", parent=needs_host)
    new.wait_for_message(f"because revision {deleted} has failed on another instance")


def test_a_process_that_ends_after_it_has_passed_leaves_a_report_and_a_stopped_record(kv: Client, start: Start) -> None:
    assert passed(start("one", *HARDLY_WATCHED, *ROLLING)).quit(7) == 7
    report, record = kv.list(f"{LOCK}/")
    assert report.value.startswith(b"failed: ")
    assert report.expires_in_s > 10
    assert json.loads(record.value)["state"] == "stopped"


@posix
@pytest.mark.parametrize(("stop", "counts"), [(signal.SIGTERM, 1), (signal.SIGINT, 0)], ids=["SIGTERM", "Ctrl+C"])
def test_only_ctrl_c_takes_a_trial_back(kv: Client, start: Start, stop: int, counts: int) -> None:
    service = start("one", "--rollback", "1h", "--grace", "0s", *ROLLING)
    service.wait_for_event("started")
    wait_for(lambda: kv.count(f"{LOCK}/trials/"), "the trial is counted")
    service.process.send_signal(stop)
    service.process.wait(START_LIMIT_S)
    assert kv.count(f"{LOCK}/trials/") == counts


@pytest.mark.always
@posix
def test_a_process_that_has_died_while_cloudctl_stalled_does_not_pass(kv: Client, start: Start) -> None:
    service = passed(start("one", *WATCHED))
    cache = (service.folder / "cache").read_bytes()
    kv.put("shop/host", "typo")
    service.wait_for_start(HOST="typo")
    service.process.send_signal(signal.SIGSTOP)
    os.kill(service.last_pid(), signal.SIGKILL)
    time.sleep(3.5)  # The watched time is over.
    service.process.send_signal(signal.SIGCONT)
    service.wait_for_message("has failed")
    assert b'"ZGIx"' in cache, "db1 in base64"
    assert b'"ZGIx"' in (service.folder / "cache").read_bytes()


def test_invalid_settings_are_reported_and_do_not_prevent_a_start(kv: Client, start: Start) -> None:
    kill(passed(start("one", *HARDLY_WATCHED)))
    before = kv.head("shop/host")
    revision = kv.put("shop/host", "db\0").revision
    rebooted = start("rebooted", *HARDLY_WATCHED, *ROLLING, "--cache", "../one/cache")
    rebooted.wait_for_start(HOST="db1")
    reason = "these settings cannot become variables: 'shop/host': the value has a NUL byte"
    wait_for_reports(kv, f"failed: revision {revision}: {reason} (runs revision {before})")
    assert rebooted.quit(0) == 0
    assert kv.count(REPORTS) == 0


def test_a_setting_that_gets_a_ttl_fails_the_rollout_until_it_is_gone(
    node: Node, kv: Client, start: Start, tmp_path: Path
) -> None:
    def rollout() -> tuple[int, list[str]]:
        options = ("--wait", "3m", "-s", f"{node.host}:{node.http_port}")
        status = run(tmp_path, CLOUDCTL, "rollout", "shop", *options).returncode
        (record,) = kv.list(f"{LOCK}/instances/")
        return status, json.loads(record.value)["lapsed_keys"]

    kv.put("shop/limit", "50")
    service = passed(start("one", *HARDLY_WATCHED, "--service", "shop"))
    kv.put("shop/limit", "0", ttl="1h")
    assert rollout() == (4, ["shop/limit"])
    assert service.starts() == [{"HOST": "db1", "LIMIT": "50"}]
    kv.delete("shop/limit")
    assert rollout() == (0, [])
    service.wait_for_start(HOST="db1")


def test_a_first_process_that_ends_gives_its_status_and_leaves_a_report(kv: Client, start: Start) -> None:
    kv.put("shop/exit", "yes")
    service = start("one", *ROLLING)
    assert service.process.wait(START_LIMIT_S) == STATUS_OF_FAILED_START
    (report,) = kv.list(REPORTS)
    assert report.value.startswith(b"down: ")
    assert 10 < report.expires_in_s <= 60
    assert not (service.folder / "cache").exists()


@pytest.mark.always
def test_an_instance_that_is_down_halts_the_other_even_without_its_lock(kv: Client, start: Start) -> None:
    broken = passed(start("broken", *WATCHED, *ROLLING))
    (broken.folder / "broken").touch()
    revision = kv.put("shop/host", "db2").revision
    down = f"down: revision {revision}: the program ended with status 9 (runs revision ".encode()
    wait_for(lambda: any(item.value.startswith(down) for item in kv.list(REPORTS)), "the report", START_LIMIT_S)
    name = kv[LOCK].decode()
    other = passed(start("other", *HARDLY_WATCHED, *ROLLING))
    kv.delete(LOCK)
    kv.put("shop/host", "db3")
    other.wait_for_message(f"because an instance is down: {name}. Fix that instance, or stop it.")
    assert other.events() == ["started"]
    (broken.folder / "broken").unlink()
    for service in (other, broken):
        service.wait_for_start(HOST="db3")
    wait_for(lambda: kv.count("rollout/") == 0, "no lock and no report", START_LIMIT_S)


def test_only_a_restart_needs_the_lock_and_it_skips_what_was_undone(kv: Client, start: Start) -> None:
    with kv.lock(LOCK):
        service = passed(start("one", *HARDLY_WATCHED, *ROLLING))
        kv.put(f"{REPORTS}ghost", "down: so that it says when it waits", ttl=60)
        kv.put("shop/host", "db2")
        service.wait_for_message("waits")
        kv.delete(f"{REPORTS}ghost")
        kv.put("shop/host", "db1")
    service.wait_for_message("the settings are those that the program has")
    assert service.events() == ["started"]


@pytest.mark.parametrize(
    "rights",
    [{"read_only": True, "all_keys": True}, {"prefixes": ["shop/", REPORTS]}, None],
    ids=["read-only", "no lock", "no token"],
)
def test_a_token_without_the_rights_is_an_error(kv: Client, start: Start, rights: dict | None) -> None:
    service = start("one", *ROLLING, AUTH_TOKEN=kv.create_token("weak", **rights).secret if rights else "")
    assert (service.process.wait(START_LIMIT_S), service.starts()) == (1, [])
    assert f"--rolling needs a token that may write the lock {LOCK!r}" in service.messages()


def test_after_a_start_from_the_cache_that_is_a_warning(node: Node, kv: Client, start: Start) -> None:
    kill(passed(start("one", *HARDLY_WATCHED)))
    kv.put("shop/host", "db2")
    node.kill()
    late = start("late", *HARDLY_WATCHED, "--rolling", "other/lock", "--cache", "../one/cache")
    late.wait_for_start(HOST="db1")
    node.start().wait_ready()
    late.wait_for_message("Warning: --rolling needs a token")
    late.wait_for_message("Warning: the lock 'other/lock' cannot be held")
    assert late.events() == ["started"]


def test_the_health_is_asked_directly_and_without_service_only_until_a_process_has_passed(
    kv: Client, start: Start
) -> None:
    statuses = [500, 204, 302, 404, 503, 200]
    requests = []

    def respond(request: ReceivedRequest) -> Reply:
        requests.append((request.target, request.headers["Authorization"]))
        return Reply(statuses.pop(0), headers={"Location": "/elsewhere"})

    with ThreadedServer(respond) as server:
        url = f"{server.url}/health?all"
        no_proxy_there = f"http://127.0.0.1:{free_ports(1)[0]}"
        service = passed(start("one", *HARDLY_WATCHED, "--health", url, http_proxy=no_proxy_there, no_proxy=""))
        kv.put("shop/host", "db2")
        service.wait_for_message("has passed")
        service.wait_for_start(HOST="db1")
    assert "has failed: the program is not healthy (HTTP status 503)" in service.messages()
    assert requests == [("/health?all", None)] * 6


def test_a_wrong_url_is_not_fatal(start: Start) -> None:
    service = start("one", *HARDLY_WATCHED, "--health", f"http://127.0.0.1:{free_ports(1)[0]}")
    service.wait_for_message("Check the URL of --health, or allow more time with --rollback.")
    assert service.quit(7) == 7


@posix
def test_ctrl_c_is_no_failure_even_if_the_program_handles_it(node: Node, kv: Client, start: Start) -> None:
    first = passed(start("one", *HARDLY_WATCHED))
    kill(first)
    kv.put("shop/host", "db2")
    program = python(HANDLES_CTRL_C)
    options = ("-s", f"{node.host}:{node.http_port}", "--rollback", "1h", "--cache", str(first.folder / "cache"))
    person = Person("run", "shop/", *options, "--", *program)
    person.wait_for(b"name? ", then=b"Ann\n")
    person.wait_for(b"waits", then=CTRL_C)
    assert person.status() == 9


SERVER_WITH_CHILD = """
def finish(*_reason):
    time.sleep(float(os.environ['WORK_S']))
    print('The child is', 'gone.' if child.poll() else 'there.', flush=True)
    os._exit(0)
signal.signal(signal.SIGTERM, finish)
child = subprocess.Popen(sys.argv[1:])
for _ in range(12_000):  # One long sleep could miss the signal.
    time.sleep(0.05)
"""


@posix
def test_a_server_keeps_its_child_in_a_restart_but_not_in_a_stop(kv: Client, start: Start) -> None:
    service = passed(start("one", *HARDLY_WATCHED, "--grace", "1m", parent=python(SERVER_WITH_CHILD), WORK_S="2"))
    kv.put("shop/host", "db2")
    service.wait_for_start(HOST="db2")
    assert "The child is there." in service.messages()
    assert service.events() == ["started", "stopping", "stopped", "started"]
    service.process.send_signal(signal.SIGTERM)
    assert service.process.wait(START_LIMIT_S) == 0
    assert "The child is gone." in service.messages()


@posix
def test_the_child_has_its_own_grace_after_that_of_the_server(kv: Client, start: Start) -> None:
    server = python(SERVER_WITH_CHILD)
    service = passed(start("one", *HARDLY_WATCHED, "--grace", "2s", parent=server, ends_after_s=0.2, WORK_S="600"))
    kv.put("shop/host", "db2")
    service.wait_for_start(HOST="db2")
    assert service.events() == ["started", "stopping", "stopped", "started"]


@posix
@pytest.mark.parametrize("options", [(), HARDLY_WATCHED], ids=["--restart", "--rollback"])
@pytest.mark.parametrize("sent", ["SIGTERM", "SIGQUIT"])
def test_the_stop_signal_goes_to_the_server_alone_in_a_restart_and_in_a_stop(
    kv: Client, start: Start, options, sent
) -> None:
    server = python(SERVER_WITH_CHILD.replace("SIGTERM", "SIGQUIT"))
    service = start("one", *options, "--stop-signal", "sigquit", "--grace", "1m", parent=server, WORK_S="0.5")
    service.wait_for_event("started")
    kv.put("shop/host", "db2")
    service.wait_for_start(HOST="db2")
    service.process.send_signal(signal.Signals[sent])
    assert service.process.wait(START_LIMIT_S) == 0
    assert service.messages().count("The child is there.") == 2
    assert service.events() == ["started", "stopping", "stopped"] * 2


@pytest.mark.always
@posix
def test_sigquit_as_the_stop_signal_does_not_fail_a_trial(kv: Client, start: Start) -> None:
    server = python(SERVER_WITH_CHILD.replace("SIGTERM", "SIGQUIT"))
    service = start("one", "--service", "shop", "--rollback", "1h", "--stop-signal", "QUIT", parent=server, WORK_S="0")
    service.wait_for_event("started")
    service.process.send_signal(signal.SIGQUIT)
    assert service.process.wait(START_LIMIT_S) == 0
    (record,) = [json.loads(item.value) for item in kv.list(f"{LOCK}/instances/")]
    assert (record["state"], record["has_failed"]) == ("stopped", False)


@posix
def test_sigquit_as_the_stop_signal_also_stops_cloudctl_between_two_processes(kv: Client, start: Start) -> None:
    server = python(SERVER_WITH_CHILD.replace("SIGTERM", "SIGQUIT"))
    script = ("sh", "-c", 'test ! -e broken && exec "$@"', "sh", *server)
    service = passed(start("one", *WATCHED, "--stop-signal", "QUIT", parent=script, WORK_S="0"))
    (service.folder / "broken").touch()
    kv.put("shop/host", "db2")
    service.wait_for_message("Next try in 4s")
    service.process.send_signal(signal.SIGQUIT)
    assert service.process.wait(START_LIMIT_S) == 130


@pytest.mark.always
@posix
def test_a_stopping_mark_lasts_as_long_as_the_last_child_process(kv: Client, start: Start) -> None:
    script = ("sh", "-c", '"$@" & wait', "sh")
    service = passed(
        start("one", "--service", "shop", *HARDLY_WATCHED, "--grace", "10m", parent=script, ends_after_s=600)
    )
    service.process.terminate()
    service.wait_for_event("stopping")
    kv.put("shop/host", "db2")

    def marks() -> list[str]:
        return [json.loads(item.value)["state"] for item in kv.list(f"{LOCK}/stopping/")]

    wait_for(lambda: marks() == ["waiting"], "the mark knows of the change", START_LIMIT_S)
    os.kill(service.last_pid(), signal.SIGKILL)
    service.process.wait(START_LIMIT_S)
    assert marks() == []


@posix
def test_a_failed_process_leaves_no_process_behind(kv: Client, start: Start) -> None:
    script = 'test "$APP_HOST" = db1 && exec "$@"; sleep 600 & echo $! > left'
    service = passed(start("one", *WATCHED, parent=("sh", "-c", script, "sh")))
    kv.put("shop/host", "typo")
    service.wait_for_message("has failed: the program ended with status 0")
    with pytest.raises(ProcessLookupError):
        os.kill(int((service.folder / "left").read_text()), 0)
