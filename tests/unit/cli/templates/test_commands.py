"""``--template``, ``--set`` and ``--mode`` in ``run`` and ``export``, with a simulated cluster."""

import json
import sys
from pathlib import Path

import pytest
from twisted.internet.defer import Deferred

from minicloud.cli.commands import run
from minicloud.cli.console import lost_quotes
from minicloud.cli.processes.supervision import JobEnd
from minicloud.cli.reactor_thread import now, until
from minicloud.cli.settings import restarting
from minicloud.cli.settings.versions import SettingsVersion
from tests.support.saved_files import SAVED
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.medium

PROGRAM = ("--", sys.executable)
TEMPLATE = ("--template", "app.j2", "app.conf")
URL = "URL=db://shop:{{ DB_PASSWORD | urlencode }}@{{ DB_HOST }}/"


@pytest.fixture(autouse=True)
def _in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("app.j2").write_bytes(b"host={{ DB_HOST }}\n")


@pytest.fixture
def kv(network, monkeypatch):
    simulated_cluster(network, monkeypatch)
    kv = network.client(SERVER)
    network.result(kv.apply("shop/", {"db/host": "db1", "db/password": "p/w#"}))
    return kv


@pytest.fixture
def started(monkeypatch):
    """The environment of each program that would have been started."""
    environments = []
    monkeypatch.setattr(run, "replace_with", lambda program, environment: environments.append(environment))
    return environments


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        (("run", "--template", "missing.j2", "app.conf"), "cannot read 'missing.j2'"),
        (("run", "--template", "app.j2", "./app.j2"), "which is a template"),
        (("run", *TEMPLATE, "--template", "app.j2", "./app.conf"), "the target of another"),
        (("run", *TEMPLATE, "--cache", "app.conf"), "which is the cache"),
        (("run", "--template", "plain.conf", "app.j2"), "probably swapped"),
        (("run", "--template", "app.j2", "-"), "the name of a file"),
        (("run", "--template", "latin.j2", "app.conf"), "'latin.j2', line 2: expected text in UTF-8"),
        (("run", "--mode", "keep"), "--mode needs a file"),
        (("run", *TEMPLATE, "--mode", "rw"), "--mode"),
        (("run", "--set", "HOST"), "NAME=TEMPLATE"),
        (("run", "--set", "1=2"), "NAME=TEMPLATE"),
        (("run", "--set", "A={% hunter2"), "--set A, line 1: the syntax"),
        (("run", "--set", "A=db://u:{{ B }}@h"), "Add urlencode"),
        (("run", "--set", URL, "--set", "DB_HOST=localhost"), "Put --set DB_HOST first"),
        (("export", "--template", "app.j2", "--format", "env"), "does not take --format"),
        (("export", "--template", "app.j2", "--to", "app.j2"), "which is a template"),
        (("export", "--template", "plain.conf", "--to", "app.j2"), "probably swapped"),
        (("export", "--template", "app.j2", "--mode", "keep"), "--mode needs a file"),
        (("export", "--format", "env", "--set", "A=1"), "--set needs --as-variables"),
    ],
)
def test_wrong_usage_is_reported_before_anything_is_sent(network, cloudctl, arguments, advice):
    Path("plain.conf").write_text("host=db1\n")
    Path("latin.j2").write_bytes("\ncafé".encode("latin-1"))
    command, *options = arguments
    done = cloudctl(command, "shop/", *options, *(PROGRAM if command == "run" else ()))
    assert (done.status, network.seen) == (2, [])
    assert advice in done.err and "hunter2" not in done.err
    assert Path("app.j2").read_text() == "host={{ DB_HOST }}\n"


def test_set_is_refused_if_a_windows_shell_has_removed_its_quotes(cloudctl, monkeypatch):
    monkeypatch.setattr(lost_quotes, "command_line", lambda: 'cloudctl run shop/ --set A={"b":1} -- app')
    assert "removed the double quotes" in cloudctl("run", "shop/", "--set", "A={b:1}", *PROGRAM).err


def test_run_writes_each_file_from_the_variables_of_the_program(kv, cloudctl, started, monkeypatch):
    Path("url.j2").write_text("{{ URL }} {{ folder('db/').host }} {{ INHERITED is defined }}")
    monkeypatch.setenv("INHERITED", "1")
    options = (*TEMPLATE, "--template", "url.j2", "url.conf", "--set", "DB_HOST=local", "--set", URL)
    assert cloudctl("run", "shop/", *options, *PROGRAM).status == 0
    assert started[0]["URL"] == "db://shop:p%2Fw%23@local/"
    assert Path("app.conf").read_bytes() == b"host=local\n"
    assert Path("url.conf").read_text() == "db://shop:p%2Fw%23@local/ local false"


def test_a_start_from_the_cache_writes_the_files(network, kv, cloudctl, started):
    arguments = ("run", "shop/", *TEMPLATE, "--cache", "shop.cache", "--timeout", "0.2", *PROGRAM)
    cloudctl(*arguments)
    Path("app.conf").unlink()
    del network.servers[SERVER]
    assert "Using the settings in 'shop.cache'" in cloudctl(*arguments).err
    assert (len(started), Path("app.conf").read_bytes()) == (2, b"host=db1\n")


@pytest.mark.parametrize(
    ("options", "variables"),
    [
        (("--set", "A={{ DB_PASSWORD }}{#b#}\r\n"), {"A": "p/w#{#b#}\r\n"}),
        (("--set", "A=", "--set", "A={{ A }}1", "--set", "A={{ A }}2"), {"A": "12"}),
        (("--set", "OLD={{ variables.DB_HOST }}", "--set", "DB_HOST=new"), {"OLD": "db1", "DB_HOST": "new"}),
        (("--name-prefix", "APP_", "--set", "DB_HOST={{ APP_DB_HOST }}"), {"DB_HOST": "db1"}),
        (("--name-prefix", "APP_", "--set", "DB_HOST={{ variables.APP_DB_HOST }}"), {"DB_HOST": "db1"}),
        (("--set", "DBHOST=a", "--set", "DB_HOST=b"), {"DBHOST": "a", "DB_HOST": "b"}),
        (("--set", "NODE_OPTIONS=a", "--allow", "NODE_OPTIONS"), {"NODE_OPTIONS": "a"}),
    ],
)
def test_set_gives_a_variable(kv, cloudctl, started, options, variables):
    assert cloudctl("run", "shop/", *options, *PROGRAM).err == ""
    assert variables.items() <= started[0].items()


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        (("--set", "db.host=a"), "Write --set DB_HOST=..."),
        (("--name-prefix", "APP_", "--set", "DB_HOST=a"), "Write --set APP_DB_HOST=..."),
        (("--set", "NODE_OPTIONS=a"), "--allow NODE_OPTIONS"),
        (("--set", "A={{ 'a' * 200000 }}"), "too large"),
        (("--set", "A={{ DB_HOTS }}"), "--set A, line 1: {{ DB_HOTS }}"),
        (("--template", "app.j2", "missing/app.conf"), "cannot write"),
    ],
)
def test_the_program_does_not_start(kv, cloudctl, started, options, advice):
    done = cloudctl("run", "shop/", *options, *PROGRAM)
    assert (done.status, started) == (1, [])
    assert advice in done.err


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")
@pytest.mark.parametrize(
    "command", [("run", "shop/", *TEMPLATE), ("export", "shop/", "--template", "app.j2", "--to", "app.conf")]
)
def test_the_mode_is_private_unless_it_is_set_or_kept(kv, cloudctl, started, command):
    for options, mode in ((("--mode", "640"), 0o640), (("--mode", "keep"), 0o640), ((), 0o600)):
        cloudctl(*command, *options, *(PROGRAM if command[0] == "run" else ()))
        assert Path("app.conf").stat().st_mode & 0o777 == mode


def test_export_takes_set(kv, cloudctl):
    done = cloudctl("export", "shop/", "--as-variables", "--to", "shop.env", "--set", URL)
    assert done.err == "2 keys saved\n"
    assert "db://shop:p%2Fw%23@db1/" in Path("shop.env").read_text()


@pytest.mark.parametrize("prefixes", [("shop/",), ("shop/", "--override", "berlin/")])
def test_export_renders_the_settings_of_an_earlier_revision(network, kv, cloudctl, prefixes):
    changed = network.result(kv.put("shop/db/host", "db2")).revision
    assert cloudctl("export", *prefixes, "--template", "app.j2").out == b"host=db2\n"
    assert cloudctl("export", *prefixes, "--template", "app.j2", "--at", str(changed - 1)).out == b"host=db1\n"


def test_export_skips_the_checks_that_only_a_shell_needs(network, kv, cloudctl):
    network.result(kv.apply("java/", {"db.url": "u", "PATH": "p"}))
    Path("all.j2").write_text("{{ variables | tojson }}")
    done = cloudctl("export", "java/", "--keep-names", "--template", "all.j2", "--to", "all.properties")
    assert (done.err, json.loads(Path("all.properties").read_text())) == ("", {"db.url": "u", "PATH": "p"})


def test_a_failed_export_prints_nothing_and_keeps_the_file(kv, cloudctl):
    Path("app.j2").write_text("host={{ DB_HOST }}\npassword={{ DB_PASSWORD }}\n")
    Path("app.conf").write_text("old")
    for prefix, options, status in (("shop/", (), 1), ("shop/", ("--to", "app.conf"), 1), ("shpo/", (), 3)):
        done = cloudctl("export", prefix, "--template", "app.j2", *options)
        assert (done.status, done.out, Path("app.conf").read_text()) == (status, b"", "old")


def test_the_encoding_of_a_template_does_not_matter(kv, cloudctl):
    for how, save in SAVED.items():
        Path("app.j2").write_bytes(save("café={{ DB_HOST }}\n"))
        assert cloudctl("export", "shop/", "--template", "app.j2").out.decode().strip() == "café=db1", how


def test_versions_differ_if_only_their_files_do():
    def version(host, content):
        return SettingsVersion(variables={"HOST": host}, files={"a": content, "b": b""}, revision=1, state=None)

    old = version("db1", b"1")
    assert version("db1", b"1") == old != version("db1", b"2")
    assert version("db1", b"2").differences_from(old) == ("a",)
    assert version("db2", b"2").differences_from(old) == ("HOST",)


@pytest.mark.thorough
def test_a_restart_writes_the_files_between_two_processes(network, kv, cloudctl, monkeypatch):
    Path("app.j2").write_text("{% for name, port in folder('up/').items() %}{{ name }}:{{ port | int }}{% endfor %}")
    network.result(kv.put("proxy/up/a-b", "1"))
    changes = ({"up/a.b": "1"}, {"up/a.b": "hunter2"}, {"up/a.b": "2"})
    for number, values in enumerate(changes):
        network.clock.callLater(
            0.5 + 2 * number, lambda values=values: Deferred.fromCoroutine(kv.apply("proxy/", values, exact=True))
        )
    ends_at = network.clock.seconds() + 7
    seen = []

    def run_job(_program, _environment, *, must_end, **_options):
        at_start = Path("app.conf").read_text()
        Path("app.j2").write_text("{{ edited later }}")
        until(must_end, ends_at - now())
        seen.append((at_start, Path("app.conf").read_text()))
        return JobEnd(status=0, is_asked_to_stop=False, has_ended_by_itself=not must_end(), has_survivors=False)

    monkeypatch.setattr(restarting, "run_job", run_job)
    messages = cloudctl("run", "proxy/", "--restart", *TEMPLATE, *PROGRAM).err
    assert seen == [("a-b:1", "a-b:1"), ("a.b:1", "a.b:1"), ("a.b:2", "a.b:2")]
    assert "Changed: app.conf." in messages and "Changed: UP_A_B." in messages
    assert "a template cannot be rendered" in messages and "hunter2" not in messages
