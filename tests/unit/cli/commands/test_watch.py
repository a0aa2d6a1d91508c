"""The options of ``watch``."""

import json
import sys
from collections.abc import Callable

import pytest
from twisted.internet.task import deferLater

from minicloud.cli.commands import watch
from tests.support.scripted_servers import NO_LEADER, Network, Responder, problem, raw, silence, synced
from tests.unit.cli.in_process import SERVER, Cloudctl, RecordingTerminal, pipe_in
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.medium

DATA = {"key": "a\u202eb", "value_base64": "/w==", "revision": 8, "previous_revision": None, "expires_in": None}
EVENT = raw(200, f"event: put\nid: 8\ndata: {json.dumps(DATA)}\n\n".encode())


def test_each_change_is_a_line_of_json(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, EVENT, always=silence)
    done = cloudctl("watch", "a", "--from", "7", "-o", "json", interrupted_after_s=0.2)
    assert done.status == 130
    assert json.loads(done.out) == {"event": "put", "id": "8", **DATA}
    assert network.seen[0].headers["last-event-id"] == "7"


def test_control_characters_are_escaped_on_a_terminal(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal
) -> None:
    network.serve(SERVER, EVENT, always=silence)
    cloudctl("watch", on=terminal, interrupted_after_s=0.2)
    assert terminal.getvalue() == "put\ta\\u202eb\t\\xff\n"


def test_if_the_changes_are_gone_the_hint_is_to_begin_again(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, problem(410, "compacted", "only the changes after 9"))
    done = cloudctl("watch", "--from", "7")
    assert (done.status, done.err) == (
        1,
        "cloudctl: only the changes after 9\nHint: begin again with 'cloudctl watch --initial'.\n",
    )


@pytest.mark.parametrize("reader", ["json", "program"])
def test_runs_that_each_begin_after_the_last_id_miss_no_change_of_a_revision(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, reader: str
) -> None:
    world = simulated_cluster(network, monkeypatch)
    seen = [("start", str(world.put("start", b"")))]
    pipe_in(monkeypatch, json.dumps({"then": [{"put": {"key": key, "value": "v"}} for key in "abc"]}).encode())
    assert cloudctl("txn", "-").status == 0
    world.put("d", b"v")

    async def run_program(_run, _program, environment, stdin) -> int:
        seen.append((environment["CLOUDCTL_KEY"], environment["CLOUDCTL_EVENT_ID"]))
        return 0

    monkeypatch.setattr(watch, "in_thread", run_program)
    for _ in range(4):
        arguments = ("-o", "json") if reader == "json" else ("--", sys.executable)
        printed = cloudctl("watch", "--from", seen[-1][1], "--count", "1", *arguments).out
        seen += [(event["key"], event["id"]) for event in map(json.loads, printed.splitlines())]
    assert [key for key, _ in seen] == ["start", "a", "b", "c", "d"]


@pytest.mark.parametrize("place", ["", "null", "-1", "17.", "17.0", "1.2.3"])
def test_from_takes_only_a_revision_or_an_id(cloudctl: Cloudctl, place: str) -> None:
    refused = cloudctl("watch", "--from", place)
    assert (refused.status, "such as 17 or 17.2" in refused.err) == (2, True)


def test_initial_and_from_cannot_be_combined(cloudctl: Cloudctl) -> None:
    assert cloudctl("watch", "--initial", "--from", "7").status == 2


def test_an_unknown_program_is_reported_before_anything_is_sent(network: Network, cloudctl: Cloudctl) -> None:
    for command in ("watch", "lock"):
        done = cloudctl(command, "name", "--", "no-such-program")
        assert (done.status, "there is no program 'no-such-program'" in done.err) == (2, True)
    assert cloudctl("lock", "name").status == 2
    assert "put -- before the command: -- echo hi" in cloudctl("lock", "name", "echo", "hi").err
    assert network.seen == []


@pytest.mark.parametrize(
    "line",
    ["lock nightly dump -h db1", "lock nightly --ttl 5s dump --help", "run a/ b/ psql -h db1", "watch a/ -h notify"],
)
def test_the_help_option_of_a_program_without_dashes_is_a_usage_error(cloudctl, line):
    done = cloudctl(*line.split())
    assert (done.status, done.out, "put -- before the command" in done.err) == (2, b"", True)


@pytest.mark.parametrize(
    "line", ["lock -h", "lock nightly --ttl 5s --help", "help run", "run a b/ --service c -h", "watch a/ b/ -h -- true"]
)
def test_help_is_shown_beside_a_name_or_prefixes(cloudctl, line):
    done = cloudctl(*line.split())
    assert (done.status, done.out.startswith(b"Usage:")) == (0, True)


# --batch


def change(revision: int, *, is_last: bool = True, event_id: str | None = None) -> bytes:
    data = {"key": "k", "value": "v", "revision": revision, "ends_revision": is_last}
    event_id = (f"{revision}" if is_last else f"{revision}.1") if event_id is None else event_id
    return (f"id: {event_id}\n" * bool(event_id) + f"event: put\ndata: {json.dumps(data)}\n\n").encode()


@pytest.fixture
def batches(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """Return a function that sends a piece of a stream each second, and returns the revisions of the program's runs."""

    def batches(pieces: list[bytes], *options: str, program_takes_s: float = 0.0) -> list[str]:
        revisions = []

        def stream(request):
            for second, piece in enumerate(pieces):
                network.clock.callLater(second, request.write, piece)
            return silence(request)

        async def run_program(_run, _program, environment, stdin) -> int:
            assert (stdin, "CLOUDCTL_KEY" in environment) == (b"", False)
            assert environment["CLOUDCTL_EVENT_ID"] == environment["CLOUDCTL_REVISION"]
            revisions.append(environment["CLOUDCTL_REVISION"])
            await deferLater(network.clock, program_takes_s)
            return 0

        monkeypatch.setattr(watch, "in_thread", run_program)
        network.serve(SERVER, stream)
        done = cloudctl("watch", "--batch", *options, "--", sys.executable, interrupted_after_s=len(pieces) + 1)
        assert (done.status, done.err) == (0 if "--count" in options else 130, "")
        return revisions

    return batches


def test_a_batch_waits_for_the_end_of_its_revision(batches) -> None:
    half = change(9, is_last=False)
    assert batches([change(8, is_last=False) * 500, change(8) + half, half, change(9), change(10, is_last=False)]) == [
        "8",
        "9",
    ]


def test_all_that_arrives_while_the_program_runs_is_one_batch(batches) -> None:
    assert batches([change(8), change(9), change(10), change(11)], program_takes_s=3.5) == ["8", "11"]


@pytest.mark.parametrize("keys", [0, 200])
def test_the_initial_keys_are_one_batch(batches, keys: int) -> None:
    listed = b": begins\n\n" + change(3, is_last=False, event_id="") * keys
    assert batches([listed, listed + synced(7), change(8)], "--initial") == ["7", "8"]


def test_count_counts_batches(batches) -> None:
    assert batches([change(8) + change(9), change(10), change(11)], "--count", "2") == ["9", "10"]


def test_a_watch_in_batches_reports_its_failure(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, problem(410, "compacted", "only the changes after 9"))
    done = cloudctl("watch", "--batch", "--from", "7", "--", sys.executable)
    assert (done.status, "only the changes after 9" in done.err) == (1, True)


def test_batch_needs_a_program(cloudctl: Cloudctl) -> None:
    done = cloudctl("watch", "--batch")
    assert (done.status, "--batch needs a command" in done.err) == (2, True)


# Several prefixes


@pytest.fixture
def runs_for(network, cloudctl, monkeypatch):
    """Like ``batches``, with the pieces for each prefix. It also returns the result of the command."""

    def runs_for(pieces, *options, program_takes_s=0.0):
        revisions = []

        def stream(request):
            script = pieces[request.args[b"prefix"][0].decode()]
            if callable(script):
                return script(request)
            timers = [network.clock.callLater(second, request.write, piece) for second, piece in script.items()]
            request.notifyFinish().addBoth(lambda _: [timer.cancel() for timer in timers if timer.active()])
            request.write(b": begins\n\n")
            return silence(request)

        async def run_program(_run, _program, environment, stdin):
            revisions.append(int(environment["CLOUDCTL_REVISION"]))
            await deferLater(network.clock, program_takes_s)
            return 0

        monkeypatch.setattr(watch, "in_thread", run_program)
        network.serve(SERVER, always=stream)
        return revisions, cloudctl("watch", *pieces, "--batch", *options, "--", sys.executable, interrupted_after_s=4.5)

    return runs_for


def test_a_change_under_any_prefix_runs_the_program_and_a_shared_revision_only_once(runs_for):
    revisions, _ = runs_for({"a/": {1: change(8), 2: change(9)}, "b/": {2.5: change(9), 3: change(10)}})
    assert revisions == [8, 9, 10]


def test_a_watch_that_lags_runs_the_program_without_going_back_to_its_revision(runs_for):
    assert runs_for({"a/": {1: change(9)}, "b/": {2: change(8)}})[0] == [9, 9]


@pytest.mark.parametrize(("first", "expected"), [({1: synced(7)}, 7), ({1: synced(7), 2: change(8)}, 8)])
def test_the_initial_run_waits_for_all_listings(runs_for, first, expected):
    assert runs_for({"a/": first, "b/": {3: synced(7), 4: change(9)}}, "--initial")[0] == [expected, 9]


def test_from_resumes_all_prefixes(network, runs_for):
    runs_for({"a/": {}, "b/": {}}, "--from", "7")
    assert [request.headers["last-event-id"] for request in network.seen[:2]] == ["7", "7"]


def test_a_watch_that_fails_ends_the_command_although_another_one_is_busy(runs_for):
    busy = {tenth / 10: change(8 + tenth) for tenth in range(45)}
    _, done = runs_for({"a/": busy, "b/": problem(403, "forbidden", "not b/")}, program_takes_s=1)
    assert (done.status, "not b/" in done.err) == (1, True)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("a/", "b/"), "several prefixes need --batch and a command\n"),
        (("a/", "b/", "--", sys.executable), "several prefixes need --batch and a command"),
        (("a/", "--batch", "echo", "hi"), "put -- before it: -- echo hi"),
        (("a/", "b/", "--batch", "ls", "c/"), "put -- before it: -- ls c/"),
        (("a/", "b/", "--batch", "--from", "7.2", "--", sys.executable), "--from takes a revision"),
    ],
)
def test_several_prefixes_need_a_batch_and_a_revision(cloudctl, words, message):
    done = cloudctl("watch", *words)
    assert (done.status, message in done.err) == (2, True)


# --retry, and outages


def live_stream(network: Network, changes: dict[int, bytes], heartbeat_s: int = 2) -> Responder:
    """Respond with two minutes of heartbeats. ``changes``: by the second at which each is sent."""

    def stream(request):
        timers = [
            network.clock.callLater(second, request.write, changes.get(second, b": heartbeat\n\n"))
            for second in range(0, 120, heartbeat_s)
        ]
        request.notifyFinish().addBoth(lambda _: [timer.cancel() for timer in timers if timer.active()])
        return silence(request)

    return stream


@pytest.mark.parametrize(
    ("options", "changes", "statuses", "expected"),
    [
        ("--retry --count 1", {0: change(8)}, [1] * 6 + [0], "8@0 8@1 8@3 8@7 8@15 8@31 8@61"),
        ("--retry --count 1", {0: change(8), 4: change(9)}, [1, 1, 1, 0], "8@0 8@1 8@3 9@4"),
        ("--retry --count 2", {0: change(8), 6: change(9)}, [1, 1, 0, 1, 0], "8@0 8@1 8@3 9@6 9@7"),
        ("--count 2", {0: change(8), 6: change(9)}, [1, 1], "8@0 9@6"),
    ],
    ids=["pauses grow", "a change ends the pause", "a success resets it", "no retry"],
)
def test_a_failed_run_is_repeated(network, cloudctl, monkeypatch, options, changes, statuses, expected) -> None:
    """A run is noted as revision@second."""
    runs = []

    async def run_program(_run, _program, environment, _stdin) -> int:
        runs.append(f"{environment['CLOUDCTL_REVISION']}@{network.clock.seconds():.0f}")
        return statuses[len(runs) - 1]

    monkeypatch.setattr(watch, "in_thread", run_program)
    network.serve(SERVER, live_stream(network, changes))
    assert cloudctl("watch", "--batch", *options.split(), "--", sys.executable).status == statuses[-1]
    assert runs == expected.split()


@pytest.mark.parametrize(
    ("options", "statuses", "expected"),
    [((), [0, 0], 0), ((), [3, 0], 1), ((), [0, 3], 1), (("--batch",), [3, 0], 0), (("--batch",), [0, 3], 1)],
)
def test_the_status_tells_of_a_failed_run(network, cloudctl, monkeypatch, options, statuses, expected) -> None:
    remaining = statuses.copy()

    async def run_program(*_arguments) -> int:
        return remaining.pop(0)

    monkeypatch.setattr(watch, "in_thread", run_program)
    network.serve(SERVER, live_stream(network, {0: change(8), 2: change(9)}))
    assert (cloudctl("watch", "--count", "2", *options, "--", sys.executable).status, remaining) == (expected, [])


def test_retry_needs_batch(cloudctl: Cloudctl) -> None:
    done = cloudctl("watch", "--retry", "--", sys.executable)
    assert (done.status, "--retry needs --batch" in done.err) == (2, True)


def without_heartbeats(request):
    request.write(b"id: 8\n\n")
    return silence(request)


@pytest.mark.parametrize(
    ("outage", "cause"),
    [(NO_LEADER, "No leader is known"), (silence, "no response"), (without_heartbeats, "is silent")],
)
def test_an_outage_is_reported_once_and_so_is_its_end(network, cloudctl, outage: Responder, cause: str) -> None:
    healthy = live_stream(network, {})
    network.serve(SERVER, EVENT, always=lambda request: (outage if network.clock.seconds() < 19 else healthy)(request))
    warning, relief = cloudctl("watch", interrupted_after_s=32).err.splitlines()
    assert "the watch is cut off" in warning
    assert cause in warning
    assert relief == "cloudctl: The watch is back."


def test_a_failover_and_a_slow_program_are_no_outage(network: Network, cloudctl: Cloudctl, monkeypatch) -> None:
    monkeypatch.setattr(watch, "in_thread", lambda *_: deferLater(network.clock, 12, lambda: 0))
    network.serve(SERVER, EVENT, NO_LEADER, always=live_stream(network, {10: change(9) * 100}, heartbeat_s=5))
    assert cloudctl("watch", "--count", "2", "--", sys.executable).err == ""


def test_keys_only_shows_no_values(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> None:
    simulated_cluster(network, monkeypatch).put("k", b"value")
    assert cloudctl("watch", "--initial", "--keys-only", "--count", "1").out == b"put\tk\n"
    refused = cloudctl("watch", "--keys-only", "--", sys.executable)
    assert (refused.status, "would get empty values" in refused.err) == (2, True)
