"""Which cluster gets a request, with which token and CA: from cloudctl, from its programs, and from ``from_env``."""

import os
import re
import shutil
import sys
from collections.abc import Callable, Iterator
from itertools import permutations
from pathlib import Path
from typing import NamedTuple
from unittest.mock import Mock, patch

import httpx
import pytest
from twisted.internet.defer import succeed

from minicloud import cli
from minicloud.cli import invocation
from minicloud.cli.commands import watch
from minicloud.cli.invocation import _connect
from minicloud.cli.options import SharedOptions
from minicloud.cli.processes import jobs, supervision
from minicloud.client import Client, TwistedClient, Unauthorized, twisted_client
from minicloud.client.transports.with_treq import TreqTransport
from tests.support.scripted_servers import Network, document, problem, raw
from tests.unit.cli.in_process import Cloudctl

pytestmark = pytest.mark.medium

FOLDERS = {
    "prod": {"servers": "https://prod", "token": "prod-token", "ca.pem": "prod-ca"},
    "test": {"servers": "https://test", "token": "test-token", "ca.pem": "test-ca"},
    "plain": {"servers": "plain", "token": "plain-token"},
    "open": {"servers": "http://open"},
    "app": {"servers": "https://prod\nhttps://prod2", "token": "mc_app", "ca.pem": "prod-ca"},
}

CLUSTER_IDS = {"127.0.0.1:9001": "local"} | {
    f"{host}:{port}": cluster_id
    for host, cluster_id in {"prod": "1", "prod2": "1", "test": "2", "plain": "3", "open": "4", "x": "5"}.items()
    for port in (80, 443)
}
"""``prod2`` is another address of ``prod``. The port shows whether a request has used HTTPS."""

DONE = {"key": "k", "fence": "k:7", "create_revision": 7, "revision": 7, "created": True, "deleted": True}
CHANGE = raw(200, b'event: put\nid: 8\ndata: {"key": "k", "value": "v", "revision": 8}\n\n')

PROD = "prod:443 prod-token prod-ca"
TEST = "test:443 test-token test-ca"
MOVED = "prod2:443 prod-token prod-ca"
LOCAL = "127.0.0.1:9001"


class ConnectionCase(NamedTuple):
    """A target is where a request arrives, with its token and its CA if it has them."""

    variables: str
    options: str
    target: str
    """Of cloudctl, and of every program with ``--pass-connection``."""
    job_target: str = ""
    """Of a job without that option, if it differs."""
    refusal: tuple[str, ...] = ()
    """What the error names, if the job does not start without that option."""


CASES = [
    ConnectionCase("", "", LOCAL),
    ConnectionCase("", "-s x", "x:80"),
    ConnectionCase("", "-s x --token-file own", "x:80 own-token"),
    ConnectionCase("", "--client prod", PROD),
    ConnectionCase("", "--client plain", "plain:80 plain-token"),
    ConnectionCase("", "--client prod --token-file own", "prod:443 own-token prod-ca"),
    ConnectionCase("MINICLOUD_SERVER=x AUTH_TOKEN=t", "", "x:80 t"),
    ConnectionCase("MINICLOUD_CLIENT=prod", "", PROD),
    ConnectionCase("MINICLOUD_CLIENT=prod", "--client ./prod/", PROD),
    ConnectionCase("MINICLOUD_CLIENT=open AUTH_TOKEN=t", "", "open:80 t"),
    ConnectionCase("MINICLOUD_CLIENT=prod AUTH_TOKEN=prod-token", "", PROD),
    ConnectionCase("MINICLOUD_SERVER=HTTP://x:80/,open", "-s x", "x:80"),
    # With a folder that uses HTTPS, that is the default, and the only way for its token.
    ConnectionCase("", "--client prod -s prod2", "prod2:443 prod-token prod-ca"),
    ConnectionCase("", "--client prod -s http://x", "x:80"),
    ConnectionCase("", "--client prod -s http://x,https://prod", "x:80 prod-ca"),
    ConnectionCase("", "--client prod -s https://prod,http://x", PROD),
    ConnectionCase("", "--client prod -s http://x --token-file own", "x:80 own-token"),
    ConnectionCase("", "--client plain -s x", "x:80 plain-token"),
    ConnectionCase("MINICLOUD_CLIENT=prod MINICLOUD_SERVER=prod2", "", "prod2:443 prod-token prod-ca"),
    ConnectionCase("MINICLOUD_CLIENT=prod MINICLOUD_SERVER=http://x", "", "x:80"),
    ConnectionCase("MINICLOUD_CLIENT=prod MINICLOUD_SERVER=http://x AUTH_TOKEN=prod-token", "", "x:80"),
    # The environment and the command line disagree.
    ConnectionCase("MINICLOUD_CLIENT=prod", "--client test", TEST, refusal=("https://test", "https://prod")),
    ConnectionCase("MINICLOUD_CLIENT=prod", "--client open", "open:80", refusal=("http://open", "https://prod")),
    ConnectionCase("MINICLOUD_CLIENT=prod", "-s http://x", "x:80", refusal=("http://x", "https://prod")),
    ConnectionCase("MINICLOUD_SERVER=x AUTH_TOKEN=t", "--client prod", PROD, refusal=("prod", "MINICLOUD_SERVER")),
    ConnectionCase("MINICLOUD_SERVER=x", "-s open", "open:80", refusal=("open (from --server)", "x (from MINICLOUD_S")),
    ConnectionCase("MINICLOUD_CLIENT=missing", "--client prod", PROD, refusal=("not usable", "missing")),
    # They name the same cluster, or the environment names none.
    ConnectionCase("MINICLOUD_SERVER=x", "--token-file own", "x:80 own-token", "x:80"),
    ConnectionCase("MINICLOUD_CLIENT=app", "--client prod", PROD, "prod:443 mc_app prod-ca"),
    ConnectionCase("MINICLOUD_CLIENT=app", "--client prod -s prod2", MOVED, "prod:443 mc_app prod-ca"),
    ConnectionCase("MINICLOUD_SERVER=https://prod", "--client app -s prod2", "prod2:443 mc_app prod-ca", "prod:443"),
    ConnectionCase(f"MINICLOUD_SERVER={LOCAL}", f"-s x,{LOCAL.replace('127.0.0.1', 'localhost')}", "x:80", LOCAL),
    ConnectionCase("AUTH_TOKEN=t", "--token-file own", f"{LOCAL} own-token", f"{LOCAL} t"),
    ConnectionCase("AUTH_TOKEN=t", "--client open", "open:80 t"),
    ConnectionCase("AUTH_TOKEN=t", "-s x", "x:80 t"),
    ConnectionCase("AUTH_TOKEN=mc_own", "--client prod", PROD, "prod:443 mc_own prod-ca"),
]


class Surroundings:
    """A shell that knows several clusters."""

    def __init__(self, network: Network, cloudctl: Cloudctl) -> None:
        self.network = network
        self.cloudctl = cloudctl
        self.authority = b""
        """What the newest client trusts."""
        self.started = Mock()
        """Is called with a program and its environment."""

    def export(self, variables: str) -> None:
        os.environ.update(each.split("=") for each in variables.split())

    def target_of_cloudctl(self, options: str = "") -> str:
        done = self.cloudctl("put", "result", "v", *options.split())
        assert done.status == 0, done.err
        return self._last_target()

    def target_of_python(self, *servers: str, **arguments: str) -> str:
        self.network.result(TwistedClient.from_env(*servers, **arguments).put("result", "v"))
        return self._last_target()

    def enter(self, command: str, options: str) -> str:
        """Take on the environment of the program that ``lock`` or ``watch`` starts. Return the messages."""
        once = ["--count", "1"] if command == "watch" else []
        done = self.cloudctl(command, "k", *once, *options.split(), "--", sys.executable)
        assert done.status == 0, done.err
        environment = self.started.call_args.args[1]
        os.environ.clear()
        os.environ.update(environment)
        return done.err

    def _last_target(self) -> str:
        seen = self.network.seen[-1]
        token = seen.headers.get("authorization", "").removeprefix("Bearer ")
        return " ".join(filter(None, [seen.server, token, self.authority.decode()]))


@pytest.fixture
def shell(
    network: Network, cloudctl: Cloudctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Surroundings]:
    shell = Surroundings(network, cloudctl)
    monkeypatch.chdir(tmp_path)
    Path("own").write_text("own-token")
    for name, files in FOLDERS.items():
        Path(name).mkdir()
        for file, text in files.items():
            Path(name, file).write_text(text, encoding="ascii" if file == "ca.pem" else "utf-16")
    for server, cluster_id in CLUSTER_IDS.items():
        done = document(DONE | {"cluster_id": cluster_id})
        network.serve(server, always=lambda request, done=done: (CHANGE if b"watch" in request.uri else done)(request))

    def transport(reactor, agent, authority, runtime) -> TreqTransport:
        shell.authority = authority
        return TreqTransport(network.clock, network.agent(), b"", runtime)

    def run_for_watch(run, program, environment, stdin):
        shell.started(program, environment)
        return succeed(0)

    monkeypatch.setattr(invocation, "_connect", _connect)
    monkeypatch.setattr(twisted_client, "TreqTransport", transport)
    monkeypatch.setattr(twisted_client, "ca_file_context", lambda path: Path(path).read_bytes())
    shell.started.return_value.configure_mock(is_asked_to_stop=False, is_stopping=False)
    monkeypatch.setattr(jobs, "Job", shell.started)
    monkeypatch.setattr(supervision, "in_thread", lambda wait: succeed(0))
    monkeypatch.setattr(watch, "in_thread", run_for_watch)
    with patch.dict(os.environ):
        yield shell


def each_case(test: Callable) -> Callable:
    names = [f"{case.variables} cloudctl {case.options}".strip() for case in CASES]
    return pytest.mark.parametrize("case", CASES, ids=names)(test)


@pytest.mark.thorough(but_first=1)
@each_case
def test_cloudctl_its_job_and_python_reach_the_cluster_that_is_named(shell: Surroundings, case: ConnectionCase) -> None:
    shell.export(case.variables)
    assert shell.target_of_cloudctl(case.options) == case.target

    options = dict(zip(case.options.split()[::2], case.options.split()[1::2], strict=True))
    if "--client" not in options:  # Python has no argument for that.
        arguments = {"servers": options.get("-s"), "token": options.get("--token-file") and "own-token"}
        assert shell.target_of_python(**{name: text for name, text in arguments.items() if text}) == case.target

    for command in ("lock", "watch"):
        with patch.dict(os.environ):
            assert shell.enter(command, f"{case.options} --pass-connection") == ""
            assert shell.target_of_cloudctl() == shell.target_of_python() == case.target
            assert os.environ.get("AUTH_TOKEN", "") in case.target, "curl must not get a token that we hold back"

    if not case.refusal:
        assert shell.enter("lock", case.options) == ""
        assert shell.target_of_cloudctl() == shell.target_of_python() == (case.job_target or case.target)
        return
    shell.network.seen.clear()
    for command in ("lock", "watch", "run"):
        refused = shell.cloudctl(command, "k/", *case.options.split(), "--", sys.executable)
        assert (refused.status, shell.network.seen) == (2, [])
        assert all(name in refused.err for name in (*case.refusal, "--pass-connection"))
        assert not any(token in refused.err for token in ("own-token", "prod-token", "test-token"))


@pytest.mark.parametrize(("folder", "token"), [("app", "prod-token"), ("prod", "mc_app")])
def test_two_differing_tokens_are_refused_unless_an_option_chooses(
    shell: Surroundings, folder: str, token: str
) -> None:
    shell.export(f"MINICLOUD_CLIENT={folder} AUTH_TOKEN={token}")
    for options in ((), ("-s", "prod2")):
        refused = shell.cloudctl("put", "result", "v", *options)
        assert (refused.status, "different tokens" in refused.err, token in refused.err) == (2, True, False)
    with pytest.raises(ValueError, match="AUTH_TOKEN and the directory of MINICLOUD_CLIENT"):
        shell.target_of_python()
    assert shell.network.seen == []

    assert shell.target_of_cloudctl("--client test") == TEST
    assert shell.target_of_cloudctl("--token-file own") == shell.target_of_python(token="own-token")
    shell.enter("lock", "--token-file own --pass-connection")
    assert shell.target_of_python() == "prod:443 own-token prod-ca"


@pytest.mark.thorough(but_first=3)
@pytest.mark.parametrize(
    ("of_lock", "exported", "options", "target"),
    [
        ("--client prod", "MINICLOUD_CLIENT=test", "", TEST),
        ("--client prod", "MINICLOUD_CLIENT=open", "", "open:80"),
        ("--client prod", "", "--client open", "open:80"),
        ("--client plain", "", "--client open", "open:80"),
        ("-s x --token-file own", "MINICLOUD_CLIENT=test", "", TEST),
        # What the job itself sets keeps its rank.
        ("--client prod", "MINICLOUD_CLIENT=open AUTH_TOKEN=t", "", "open:80 t"),
        ("--client prod", "AUTH_TOKEN=t", "", "prod:443 t prod-ca"),
        ("--client prod", "MINICLOUD_CLIENT=test MINICLOUD_SERVER=x", "", "x:443 test-token test-ca"),
        # Another name of the same folder is no other folder.
        ("--client prod -s prod2 --token-file own", "MINICLOUD_CLIENT=./prod", "", "prod2:443 own-token prod-ca"),
        ("--client prod", "MINICLOUD_SERVER=http://x", "", "x:80"),
        ("--client prod", "MINICLOUD_SERVER=http://x MINICLOUD_CLIENT=", "", "x:80"),
    ],
)
def test_only_what_the_lock_has_passed_on_yields_to_a_jobs_own_folder(
    shell: Surroundings, of_lock: str, exported: str, options: str, target: str
) -> None:
    shell.enter("lock", of_lock)
    shell.export(exported)
    assert shell.target_of_cloudctl(options) == target
    if not options:
        assert shell.target_of_python() == target


def test_a_job_has_the_three_variables(shell: Surroundings) -> None:
    shell.enter("lock", "--client prod")
    found = [os.environ[name] for name in ("MINICLOUD_SERVER", "AUTH_TOKEN", "MINICLOUD_CLIENT", "CLOUDCTL_FENCE")]
    assert found == ["https://prod", "prod-token", str(Path("prod").absolute()), "k:7"]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no empty variables")
def test_a_job_keeps_the_variables_that_are_set_but_empty(shell: Surroundings) -> None:
    shell.export("MINICLOUD_SERVER= AUTH_TOKEN= MINICLOUD_CLIENT=")
    shell.enter("lock", "-s x")
    assert [os.environ.get(name) for name in ("MINICLOUD_SERVER", "AUTH_TOKEN", "MINICLOUD_CLIENT")] == ["x", "", ""]


def test_a_lock_inside_a_job_passes_on_its_own_folder(shell: Surroundings) -> None:
    shell.enter("lock", "--client prod")
    assert shell.enter("lock", "--client open") == ""
    assert shell.target_of_cloudctl() == "open:80"
    assert "fence=k" in shell.network.seen[-1].uri


def test_the_users_own_token_does_not_yield_because_a_lock_has_passed_it_on(shell: Surroundings) -> None:
    shell.export("AUTH_TOKEN=t")
    shell.enter("lock", "-s x --pass-connection")
    assert shell.target_of_cloudctl("--client open") == "open:80 t"


def test_a_line_of_the_shell_that_names_another_folder_does_not_get_the_shells_token(
    shell: Surroundings, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("lines").write_text("put result v\nput result v --client open\nput result v -s http://x\n")
    with open("lines") as lines:
        monkeypatch.setattr(sys, "stdin", lines)
        assert shell.cloudctl("--client", "prod", "shell").status == 0
    seen = [(each.server, each.headers.get("authorization")) for each in shell.network.seen]
    assert seen == [("prod:443", "Bearer prod-token"), ("open:80", None), ("x:80", None)]


@pytest.mark.parametrize("inner", ["-s x", "-s x --token-file own", "--client test"])
@pytest.mark.parametrize("outer", ["lock", "watch"])
def test_what_an_outer_cloudctl_has_set_is_not_the_jobs_own(shell: Surroundings, outer: str, inner: str) -> None:
    shell.enter(outer, "-s open")
    target = shell.target_of_cloudctl(inner)
    shell.enter("lock", inner)
    assert shell.target_of_cloudctl() == target


@pytest.mark.parametrize(
    ("variables", "options", "target"),
    [
        ("", "-s x --token-file own", "x:80"),
        ("", "--client app", "prod:443 prod-ca"),
        ("AUTH_TOKEN=prod-token", "", LOCAL),
        ("AUTH_TOKEN=[prod-token,older]", "-s x", "x:80"),
        ("AUTH_TOKEN=prod-token MINICLOUD_AUTH_TOKEN=prod-token MINICLOUD_SERVER=x", "", "x:80"),
        ("AUTH_TOKEN=prod-token", "--client app", "prod:443 prod-ca"),
        ("MINICLOUD_CLIENT=prod", "", "prod:443 prod-ca"),
        ("MINICLOUD_CLIENT=prod MINICLOUD_SERVER=prod2", "--client app", "prod2:443 prod-ca"),
        # An application's token stays.
        ("AUTH_TOKEN=mc_own MINICLOUD_SERVER=x", "", "x:80 mc_own"),
        ("AUTH_TOKEN=mc_own", "--client prod", "prod:443 mc_own prod-ca"),
        ("MINICLOUD_CLIENT=app", "", "prod:443 mc_app prod-ca"),
        ("MINICLOUD_CLIENT=app AUTH_TOKEN=prod-token", "--client prod", "prod:443 mc_app prod-ca"),
    ],
)
def test_the_program_of_a_watch_gets_its_cluster_but_not_the_administrators_token(
    shell: Surroundings, variables: str, options: str, target: str
) -> None:
    shell.export(variables)
    assert shell.enter("watch", options) == ""
    assert not any("prod-token" in value for name, value in os.environ.items() if name != "PYTEST_CURRENT_TEST")
    assert shell.target_of_cloudctl() == shell.target_of_python() == target


def test_a_watch_inside_a_job_withholds_the_token_of_the_lock(shell: Surroundings) -> None:
    shell.enter("lock", "--client prod")
    shell.enter("watch", "")
    assert shell.target_of_cloudctl() == "prod:443 prod-ca"
    assert shell.target_of_cloudctl("--client test") == TEST


@pytest.mark.parametrize(
    ("variables", "commands", "is_named"),
    [
        ("AUTH_TOKEN=t", ["watch"], True),
        ("AUTH_TOKEN=t", ["watch", "lock", "watch"], True),
        ("AUTH_TOKEN=t", ["lock"], False),
        ("AUTH_TOKEN=mc_own", ["watch"], False),
        ("", ["watch"], False),
    ],
)
def test_a_401_names_the_option_if_a_token_was_withheld(
    shell: Surroundings, variables: str, commands: list[str], is_named: bool
) -> None:
    shell.export(variables)
    for command in commands:
        shell.enter(command, "-s x")
    shell.network.serve("x:80", always=problem(401, "unauthorized"))
    assert ("--pass-connection" in shell.cloudctl("put", "result", "v").err) == is_named
    with pytest.raises(Unauthorized) as refusal:
        shell.target_of_python()
    assert ("--pass-connection" in str(refusal.value)) == is_named


@pytest.mark.parametrize(
    ("exported", "options", "is_fenced", "requests"),
    [
        ("", "", True, 1),
        ("", "-s https://prod2", True, 2),
        ("", "--client test", False, 2),
        ("MINICLOUD_CLIENT=test", "", False, 2),
        ("", "--client test --fence k:7", True, 1),
        ("CLOUDCTL_FENCE=k:9", "--client test", True, 1),
        ("CLOUDCTL_FENCE_ORIGIN=nonsense", "--client test", True, 1),
    ],
)
def test_an_inherited_fence_applies_at_every_address_of_its_cluster_and_nowhere_else(
    shell: Surroundings, exported: str, options: str, is_fenced: bool, requests: int
) -> None:
    shell.enter("lock", "--client prod")
    shell.export(exported)
    shell.network.seen.clear()
    done = shell.cloudctl("put", "result", "v", *options.split())
    assert (done.status, len(shell.network.seen)) == (0, requests)
    assert ("fence=k" in shell.network.seen[-1].uri) == is_fenced
    assert ("at https://prod:443, so its fence does not guard this write to https://test" in done.err) != is_fenced


def test_a_python_job_is_fenced_while_it_has_the_locks_token_or_its_successor(shell: Surroundings) -> None:
    shell.export("MINICLOUD_CLIENT=prod")
    shell.enter("lock", "")
    Path("prod/token").write_text("new")
    assert shell.target_of_python() == "prod:443 new prod-ca"
    assert "fence=k" in shell.network.seen[-1].uri
    shell.target_of_python(token="another")
    assert "fence" not in shell.network.seen[-1].uri


def test_cloudctls_own_records_are_not_fenced(shell: Surroundings) -> None:
    shell.enter("lock", "-s x")
    client = invocation.Invocation(SharedOptions(servers=("x",), output=None, timeout_s=5)).client
    shell.network.result(client.put("record", "v"))
    assert "fence" not in shell.network.seen[-1].uri


@pytest.mark.parametrize("hidden", ["prod:443", "test:443"])
def test_a_fence_applies_if_a_cluster_does_not_tell_its_id(shell: Surroundings, hidden: str) -> None:
    def behind_proxy(request):
        return (raw(403) if request.uri.startswith(b"/cluster/") else document(DONE))(request)

    shell.network.serve(hidden, always=behind_proxy)
    shell.enter("lock", "--client prod")
    assert shell.target_of_cloudctl("--client test") == TEST
    assert "fence=k" in shell.network.seen[-1].uri


@pytest.mark.parametrize("refusal", [problem(401, "unauthorized"), raw(401, b"<html>")], ids=["node", "proxy"])
def test_a_401_says_why_no_token_was_sent(shell: Surroundings, refusal) -> None:
    reason = "No token was sent to http://x:80: the client directory's token is for HTTPS"
    shell.network.serve("x:80", always=refusal)
    shell.export("MINICLOUD_CLIENT=prod")
    for command in ("get k", "put result v", "watch k", "export"):
        done = shell.cloudctl(*command.split(), "-s", "http://x")
        assert (done.status, reason in done.err) == (1, True), done.err
    assert "No token was sent" not in shell.cloudctl("get", "k", "-s", "http://x", "--token-file", "own").err

    refusing = httpx.MockTransport(lambda request: httpx.Response(400 if "authorization" in request.headers else 401))
    with pytest.raises(Unauthorized, match=reason):
        Client.from_env("http://x", transport=refusing).get("k")


def test_a_question_names_its_cluster(shell: Surroundings, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = Mock(return_value=False)
    monkeypatch.setattr("click.confirm", asked)
    monkeypatch.setattr(invocation.output, "is_interactive", lambda: True)
    shell.network.serve("prod:443", document({"revision": 7, "written": 1, "deleted": 0, "plan": "p", "changes": []}))
    shell.export("MINICLOUD_CLIENT=prod")
    assert shell.cloudctl("undo", "k").status == 1
    assert asked.call_args.args == (
        f"Cluster: https://prod (from {Path('prod').absolute()})\nWrite 1 key and delete 0?",
    )


def test_no_command_asks_by_itself() -> None:
    """A question about a change must name the cluster. Opening the editor, or waiting for it, changes nothing."""
    question = re.compile(r'click\.(confirm|prompt)(?!\("Edit again\?"|\(save_reminder,)')
    sources = Path(cli.__file__).parent.rglob("*.py")
    asking = {file.name for file in sources if question.search(file.read_text(encoding="utf-8"))}
    assert asking == {"invocation.py"}


# Replaced tokens


def revoke_all_but(shell: Surroundings, token: str) -> None:
    def check(request):
        is_valid = request.getHeader("Authorization") == f"Bearer {token}"
        return (document(DONE) if is_valid else problem(401, "unauthorized"))(request)

    shell.network.serve("prod:443", always=check)


TOKEN_FILES = [("--client prod", "prod/token"), ("--client prod --token-file own", "own")]


@pytest.mark.parametrize(("options", "file"), TOKEN_FILES)
def test_a_job_finds_the_new_token_in_the_file_of_its_lock(shell: Surroundings, options: str, file: str) -> None:
    shell.enter("lock", options)
    shell.enter("watch", "--pass-connection")
    before = shell.target_of_cloudctl()
    Path(file).write_text("")
    assert shell.target_of_cloudctl() == before
    Path(file).write_text("new")
    revoke_all_but(shell, "new")
    os.chdir("open")
    assert shell.target_of_cloudctl() == shell.target_of_python() == "prod:443 new prod-ca"
    assert "fence=k" in shell.network.seen[-1].uri

    shell.export("AUTH_TOKEN=the-jobs-own")
    assert shell.cloudctl("put", "result", "v").status == 1


def test_a_job_takes_no_token_from_a_folder_that_is_now_for_another_cluster(shell: Surroundings) -> None:
    shell.enter("lock", "--client prod")
    shutil.copytree("test", "prod", dirs_exist_ok=True)
    revoke_all_but(shell, "test-token")
    assert shell.cloudctl("put", "result", "v").status == 1


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no /dev/fd")
def test_a_job_does_not_take_its_own_descriptor_for_the_tokens_file(shell: Surroundings) -> None:
    with open("own") as file, open("plain/token") as unrelated:
        shell.enter("lock", f"--client prod --token-file /dev/fd/{file.fileno()}")
        os.dup2(unrelated.fileno(), file.fileno())
        revoke_all_but(shell, "plain-token")
        assert shell.cloudctl("put", "result", "v").status == 1


@pytest.mark.parametrize(("options", "file"), TOKEN_FILES)
def test_each_run_of_a_watch_gets_the_last_valid_token(shell: Surroundings, options: str, file: str) -> None:
    Path(file).write_text("first")
    later = iter(["second", "", ""])
    shell.started.side_effect = lambda *_: Path(file).write_text(next(later))
    shell.enter("watch", f"{options} --pass-connection --count 3")
    assert [call.args[1]["AUTH_TOKEN"] for call in shell.started.call_args_list] == ["first", "second", "second"]


# Moved servers


def move_prod(shell: Surroundings) -> None:
    Path("prod/servers").write_text("https://prod2")
    shell.network.servers.pop("prod:443", None)
    shell.network.cut("prod:443")


@pytest.mark.parametrize("command", ["lock", "watch"])
def test_a_program_follows_the_folder_of_its_cloudctl(shell: Surroundings, command: str) -> None:
    shell.enter(command, "--client prod --pass-connection")
    shell.enter("watch", "--pass-connection")
    move_prod(shell)
    assert shell.target_of_cloudctl() == shell.target_of_python() == MOVED


@pytest.mark.parametrize(("options", "exported"), [("-s https://prod", ""), ("", "MINICLOUD_SERVER=prod")])
def test_a_job_keeps_servers_that_were_given_explicitly(shell: Surroundings, options: str, exported: str) -> None:
    shell.enter("lock", f"--client prod {options}")
    shell.export(exported)
    move_prod(shell)
    assert shell.cloudctl("put", "result", "v").status == 5


def test_each_run_of_a_watch_gets_the_current_servers(shell: Surroundings) -> None:
    shell.started.side_effect = lambda *_: move_prod(shell)
    shell.enter("watch", "--client prod --pass-connection --count 3")
    assert (os.environ["MINICLOUD_SERVER"], os.environ["AUTH_TOKEN"]) == ("https://prod2:443", "prod-token")


@pytest.mark.parametrize("order", list(permutations(FOLDERS["test"])), ids=" ".join)
def test_a_run_after_a_rewrite_for_another_cluster_gets_our_servers_and_token(shell: Surroundings, order) -> None:
    names = iter([*order, "servers"])
    shell.started.side_effect = lambda *_: shutil.copy(Path("test", next(names)), "prod")
    shell.enter("watch", "--client prod --pass-connection --count 4")
    assert (os.environ["MINICLOUD_SERVER"], os.environ["AUTH_TOKEN"]) == ("https://prod", "prod-token")


@pytest.mark.skipif(sys.platform == "win32", reason="on Windows, links need a privilege")
def test_a_job_keeps_its_cluster_if_the_folder_is_a_link_that_changes(shell: Surroundings) -> None:
    Path("link").symlink_to("prod")
    shell.enter("lock", "--client link")
    Path("link").unlink()
    Path("link").symlink_to("test")
    assert shell.target_of_cloudctl().startswith("prod:443 prod-token")


def test_the_shell_keeps_the_servers_that_a_line_has_found(shell: Surroundings, monkeypatch) -> None:
    def lines():
        move_prod(shell)
        yield ["put", "result", "v"]
        shell.network.dialled.clear()
        yield ["put", "result", "v"]

    monkeypatch.setattr("minicloud.cli.commands.shell._read_script", lines)
    assert shell.cloudctl("--client", "prod", "shell").status == 0
    assert shell.network.dialled == ["prod2:443"]
    assert os.environ["MINICLOUD_SERVER"] == "https://prod2:443"


def test_lines_of_the_shell_share_a_client_until_the_options_change_or_a_line_fails(
    shell: Surroundings, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = invocation._connect
    timeouts_s = []

    def counted(options):
        timeouts_s.append(options.timeout_s)
        return connect(options)

    lines = [
        "put k v",
        "put k v -o json",
        "put k v --timeout 3s",
        "put k v --timeout 3s",
        "put k",
        "put k v --timeout 3s",
    ]
    monkeypatch.setattr(invocation, "_connect", counted)
    monkeypatch.setattr("minicloud.cli.commands.shell.is_interactive", lambda: True)
    monkeypatch.setattr("minicloud.cli.commands.shell._edit_lines", lambda _starting: None)
    monkeypatch.setattr("minicloud.cli.commands.shell._read_words", iter([*map(str.split, lines), None]).__next__)
    assert shell.cloudctl("-s", "open", "shell").status == 0
    assert timeouts_s == [10, 3, 3]
