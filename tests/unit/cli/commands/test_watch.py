"""The options of ``watch``."""

import json

from tests.support.scripted_servers import Network, problem, raw, silence
from tests.unit.cli.in_process import SERVER, Cloudctl, Terminal

DATA = {"key": "a\u202eb", "value_base64": "/w==", "revision": 8, "previous_revision": None, "expires_in": None}
EVENT = raw(200, f"event: put\nid: 8\ndata: {json.dumps(DATA)}\n\n".encode())


def test_each_change_is_a_line_of_json(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, EVENT, always=silence)
    done = cloudctl("watch", "a", "--from", "7", "-o", "json", interrupted_after_s=0.2)
    assert done.status == 130
    assert json.loads(done.out) == {"event": "put", **DATA}
    assert network.seen[0].headers["last-event-id"] == "7"


def test_control_characters_are_escaped_on_a_terminal(network: Network, cloudctl: Cloudctl, terminal: Terminal) -> None:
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


def test_initial_and_from_cannot_be_combined(cloudctl: Cloudctl) -> None:
    assert cloudctl("watch", "--initial", "--from", "7").status == 2


def test_an_unknown_program_is_reported_before_anything_is_sent(network: Network, cloudctl: Cloudctl) -> None:
    for command in ("watch", "lock"):
        done = cloudctl(command, "name", "--", "no-such-program")
        assert (done.status, "there is no program 'no-such-program'" in done.err) == (2, True)
    assert cloudctl("lock", "name").status == 2
    assert "put -- before the command: -- echo hi" in cloudctl("lock", "name", "echo", "hi").err
    assert network.seen == []
