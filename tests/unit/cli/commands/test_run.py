"""``run`` up to the start of its program: options, refusals and the cache."""

import json
import sys
import time
from pathlib import Path

import pytest

from minicloud.cli.commands import run
from minicloud.client.settings import cache as cache_module
from tests.support.client_folders import Folder
from tests.support.scripted_servers import NO_LEADER, Network, document, problem, raw
from tests.unit.cli.in_process import SERVER, Cloudctl

pytestmark = pytest.mark.medium

PROGRAM = ("--", sys.executable)


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, str]]:
    """The environment of each program that would have been started."""
    environments: list[dict[str, str]] = []
    monkeypatch.setattr(run, "replace_with", lambda program, environment: environments.append(environment))
    return environments


@pytest.fixture
def cache(tmp_path: Path) -> Path:
    return tmp_path / "shop.cache"


def listing(**values: str):
    """Respond with these keys under ``shop/``."""
    common = {"revision": 7, "create_revision": 7, "version": 1}
    items = [{"key": f"shop/{name}", "value": value, **common} for name, value in values.items()]
    return document({"items": items, "revision": 9, "next_cursor": None})


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        (("shop/",), "pass the command to run after --"),
        (PROGRAM, "Missing argument"),
        (("shop", *PROGRAM), "must end with /, and 'shop' does not. Did you mean 'shop/'?"),
        (("shared/", "shop", *PROGRAM), "Did you mean 'shop/'?"),
        (("shop", "env"), "Did you mean 'shop/'?"),
        (("", *PROGRAM), "must end with /"),
        (("shop/", "env"), "Put -- before the command"),
        (("shop/", "shop/", *PROGRAM), "given twice"),
        (("shop/", "--override", "shop/", *PROGRAM), "given twice"),
        (("shop/", "--override", "berlin", *PROGRAM), "must end with /"),
        (("--override", "berlin/", *PROGRAM), "Missing argument"),
        (("shop/", "--name-prefix", "A=", *PROGRAM), "such as APP_"),
        (("shop/", "--cache", "", *PROGRAM), "--cache"),
        (("shop/", "--cache", ".", *PROGRAM), "--cache"),
        (("shop/", "--grace", "1s", *PROGRAM), "--grace needs --restart"),
        (("shop/", "--rollback", "0s", *PROGRAM), "expected a duration"),
        (("shop/", "--health", "", *PROGRAM), "expected a URL"),
        (("shop/", "--health", "localhost:8000", *PROGRAM), "expected a URL"),
        (("shop/", "--health", "http://localhost:port/", *PROGRAM), "expected a URL"),
        (("shop/", "--health", "http://a..b/", *PROGRAM), "expected a URL"),
        (("shop/", "--health", "http://ann:secret@localhost/", *PROGRAM), "without a password"),
        (("shop/", "--rolling", "", *PROGRAM), "the name of a lock"),
        (("shop/", "--rolling", "--restart", *PROGRAM), "the name of a lock"),
        (("shop/", "--rolling", "x" * 1000, *PROGRAM), "may have 512 bytes"),
        (("shop/", "--", "no-such-program"), "there is no program"),
    ],
)
def test_wrong_usage_is_reported_before_anything_is_sent(
    network: Network, cloudctl: Cloudctl, arguments: tuple[str, ...], advice: str
) -> None:
    done = cloudctl("run", *arguments)
    assert (done.status, network.seen) == (2, [])
    assert advice in done.err


def test_settings_override_the_environment_and_take_one_request(
    network: Network, cloudctl: Cloudctl, started: list, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("APP_HOST", "from the environment")
    monkeypatch.setenv("APP_OTHER", "stays")
    network.serve(SERVER, listing(host="db1"))
    done = cloudctl("run", "shop/", "--name-prefix", "APP_", *PROGRAM)
    assert (done.status, done.out, done.err) == (0, b"", "")
    assert (started[0]["APP_HOST"], started[0]["APP_OTHER"]) == ("db1", "stays")


def test_a_prefix_without_keys_gives_status_3(network: Network, cloudctl: Cloudctl, started: list) -> None:
    network.serve(SERVER, always=listing())
    done = cloudctl("run", "shop/", *PROGRAM)
    assert (done.status, started) == (3, [])
    assert "no settings under 'shop/'" in done.err
    assert (cloudctl("run", "shop/", "--allow-empty", *PROGRAM).status, len(started)) == (0, 1)


def test_a_reserved_name_needs_allow(network: Network, cloudctl: Cloudctl, started: list) -> None:
    network.serve(SERVER, always=listing(path="/secret"))
    done = cloudctl("run", "shop/", *PROGRAM)
    assert (done.status, started) == (1, [])
    assert ("'shop/path'" in done.err, "secret" in done.err) == (True, False)
    cloudctl("run", "shop/", "--allow", "path", *PROGRAM)
    assert started[0]["PATH"] == "/secret"


def test_the_program_gets_the_token_only_with_pass_connection(
    network: Network, cloudctl: Cloudctl, started: list, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, always=listing(host="db1"))
    (tmp_path / "token").write_text("our-token")
    ours = ("run", "shop/", "-s", SERVER, "--token-file", str(tmp_path / "token"))
    assert cloudctl(*ours, *PROGRAM).err == ""
    assert not any("our-token" in value for value in started[0].values())
    monkeypatch.setenv("MINICLOUD_SERVER", "other:9001")
    refused = cloudctl(*ours, *PROGRAM)
    assert (refused.status, "--pass-connection" in refused.err) == (2, True)
    assert cloudctl(*ours, "--pass-connection", *PROGRAM).err == ""
    assert (started[1]["AUTH_TOKEN"], SERVER in started[1]["MINICLOUD_SERVER"]) == ("our-token", True)


# The cache


def run_with(cloudctl: Cloudctl, cache: Path, *arguments: str):
    return cloudctl("run", *arguments or ["shop/"], "--cache", str(cache), "--timeout", "0.2", *PROGRAM)


def test_in_an_outage_the_last_good_settings_are_used(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, listing(host="old"), listing(host="good"), listing(host="bad\0"), listing(), always=NO_LEADER)
    assert [run_with(cloudctl, cache).status for _ in range(4)] == [0, 0, 1, 3]
    in_two_hours = time.time() + 7230
    monkeypatch.setattr(time, "time", lambda: in_two_hours)
    for _ in range(2):  # Using the cache does not make it younger.
        done = run_with(cloudctl, cache)
        assert (done.status, started[-1]["HOST"]) == (0, "good")
        assert "the cluster is unavailable" in done.err
        assert "which are 2h 0m old" in done.err


def test_cached_settings_are_checked_again(network: Network, cloudctl: Cloudctl, started: list, cache: Path) -> None:
    network.serve(SERVER, listing(path="/x"), always=NO_LEADER)
    assert run_with(cloudctl, cache, "shop/", "--allow", "PATH").status == 0
    assert (run_with(cloudctl, cache).status, len(started)) == (1, 1)


@pytest.mark.skipif(sys.platform == "win32", reason="a file's mode means nothing there")
def test_only_the_user_can_read_the_cache(network: Network, cloudctl: Cloudctl, started: list, cache: Path) -> None:
    cache.touch()
    cache.chmod(0o644)
    network.serve(SERVER, listing(host="db1"))
    assert run_with(cloudctl, cache).status == 0
    assert cache.stat().st_mode & 0o777 == 0o600
    assert list(json.loads(cache.read_bytes())["values"]) == ["shop/"]


NOT_FROM_A_NODE = {
    "no route": raw(404),
    "an error": raw(500),
    "a bad request": raw(400),
    "a page": raw(200, b"<h1>We are back soon</h1>"),
    "other JSON": document({"status": "maintenance"}),
    "another problem": raw(404, b'{"type":"about:blank","code":"no_route"}', content_type="application/problem+json"),
    "not modified": raw(304),
    "found elsewhere": raw(302, location="http://status.example/"),
    "moved for now": raw(307, location="http://status.example/"),
}


@pytest.mark.parametrize("response", NOT_FROM_A_NODE)
def test_a_response_that_is_not_from_a_node_is_an_outage(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path, response: str
) -> None:
    network.serve(SERVER, listing(host="db1"), always=NOT_FROM_A_NODE[response])
    assert [run_with(cloudctl, cache).status for _ in range(2)] == [0, 0]
    assert started[1]["HOST"] == "db1"


def test_a_cache_that_cannot_be_read_is_left_alone(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_arguments: object) -> None:
        raise PermissionError(13, "Permission denied")

    cache.write_text("of another user")
    cache.chmod(0o200)
    monkeypatch.setattr(cache_module, "open", refuse, raising=False)  # Root can read any file.
    network.serve(SERVER, listing(host="db1"), always=NO_LEADER)
    done = run_with(cloudctl, cache)
    assert (done.status, len(started)) == (0, 1)
    assert "cannot be read (Permission denied)" in done.err
    assert "cannot help: it cannot be read" in run_with(cloudctl, cache).err
    cache.chmod(0o600)
    assert cache.read_text() == "of another user"


@pytest.mark.parametrize(
    "refusal",
    [problem(401, "unauthorized"), problem(403, "forbidden"), raw(401), raw(403), problem(400, "invalid_query")],
    ids=["401", "403", "401 of a proxy", "403 of a proxy", "400"],
)
def test_a_refusal_is_no_outage(network: Network, cloudctl: Cloudctl, started: list, cache: Path, refusal) -> None:
    network.serve(SERVER, listing(host="db1"), always=refusal)
    assert [run_with(cloudctl, cache).status for _ in range(2)] == [0, 1]
    assert len(started) == 1


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("other/",), "is for other prefixes: 'shop/'"),
        (("shared/", "shop/"), "is for other prefixes: 'shop/'"),
        (("shop/", "-s", "other:9001"), f"is for other servers: 'http://{SERVER}'"),
    ],
)
def test_a_cache_for_something_else_is_an_error(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path, arguments: tuple[str, ...], reason: str
) -> None:
    network.serve(SERVER, listing(host="db1"))
    run_with(cloudctl, cache)
    saved = cache.read_bytes()
    done = run_with(cloudctl, cache, *arguments)
    assert (done.status, len(started), cache.read_bytes()) == (1, 1, saved)
    assert reason in done.err


@pytest.mark.parametrize(("response", "host"), [(listing(host="db2"), "db2"), (NO_LEADER, "db1")])
def test_a_cache_moves_with_the_servers_even_if_no_settings_are_saved(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path, response, host: str
) -> None:
    folder = Folder(cache.with_name("client"))
    folder.list("old")

    def move(request):
        folder.list("new")
        return NO_LEADER(request)

    network.serve("old:443", listing(host="db1"), always=move)
    network.serve("new:443", always=response)
    command = ("run", "shop/", "--client", str(folder.path), "--cache", str(cache), *PROGRAM)
    cloudctl(*command)
    cloudctl(*command)
    network.servers.clear()
    assert cloudctl(*command).status == 0
    assert [each["HOST"] for each in started] == ["db1", host, host]


def test_a_cache_still_fits_once_its_last_prefix_is_an_override(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path
) -> None:
    network.serve(SERVER, listing(host="db1"), listing(), always=NO_LEADER)
    assert run_with(cloudctl, cache, "shop/", "berlin/", "--allow-empty").status == 0
    assert run_with(cloudctl, cache, "--override", "berlin/", "shop/").status == 0
    assert started[1]["HOST"] == "db1"


def test_a_further_server_keeps_the_cache_valid(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path
) -> None:
    network.serve(SERVER, listing(host="db1"), always=NO_LEADER)
    run_with(cloudctl, cache)
    assert (run_with(cloudctl, cache, "shop/", "-s", f"new:9001,{SERVER}").status, len(started)) == (0, 2)


def test_another_file_is_not_overwritten(cloudctl: Cloudctl, cache: Path) -> None:
    cache.write_text("db: secret\n")
    done = run_with(cloudctl, cache)
    assert (done.status, cache.read_text()) == (1, "db: secret\n")
    assert ("is not one that minicloud has written" in done.err, "secret" in done.err) == (True, False)


@pytest.mark.parametrize("length", [0, 10, 60, -10])
def test_a_damaged_cache_is_not_used_but_replaced(
    network: Network, cloudctl: Cloudctl, started: list, cache: Path, length: int
) -> None:
    network.serve(SERVER, listing(host="db1"), always=NO_LEADER)
    run_with(cloudctl, cache)
    cache.write_bytes(cache.read_bytes()[:length])
    done = run_with(cloudctl, cache)
    assert (done.status, len(started)) == (5, 1)
    assert "missing, empty or damaged" in done.err
    network.serve(SERVER, listing(host="db2"), always=NO_LEADER)
    assert [run_with(cloudctl, cache).status for _ in range(2)] == [0, 0]
    assert started[-1]["HOST"] == "db2"


def test_a_cache_that_cannot_be_written_is_a_warning(
    network: Network, cloudctl: Cloudctl, started: list, tmp_path: Path
) -> None:
    network.serve(SERVER, listing(host="db1"))
    done = run_with(cloudctl, tmp_path / "missing" / "cache")
    assert (done.status, len(started)) == (0, 1)
    assert "is not up to date" in done.err
