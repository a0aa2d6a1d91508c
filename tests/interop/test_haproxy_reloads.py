"""The guide to reloads, with a real HAProxy."""

import shutil
from pathlib import Path

from tests.interop.programs import needs
from tests.support.reloading_servers import EXAMPLES, backend, reloading_server

pytestmark = needs("haproxy")


def test_haproxy_confirms_a_good_change_and_a_syntax_error_is_rolled_back(tmp_path: Path) -> None:
    template, commands = EXAMPLES["reload-haproxy-template"], EXAMPLES["reload-haproxy"]
    with (
        backend(b"green") as green,
        reloading_server(tmp_path, shutil.which("haproxy"), template, commands) as haproxy,
    ):
        assert haproxy.body() == b"blue"
        haproxy.kv.put("proxy/backend", green)
        assert (haproxy.wait_for_rollout().returncode, haproxy.body()) == (0, b"green")

        haproxy.kv.put("proxy/backend", f"{green} no-such-keyword")
        rollout = haproxy.wait_for_rollout()
        assert (rollout.returncode, haproxy.body()) == (4, b"green")
        assert "it has not loaded its files; see its log" in rollout.stdout
