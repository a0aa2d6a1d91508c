"""Previews and listings mask secrets, wherever their output goes."""

import json
import sys
from contextlib import redirect_stderr

import pytest

from minicloud.cli.display.diffs import DiffRenderer
from minicloud.cli.display.masks import Masks
from minicloud.client import KeyChange
from tests.unit.cli.in_process import RecordingTerminal
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.medium

REMARK = "Secrets are masked. To see them, add --show-secrets."

PREVIEWS = [
    "history --prefix shop/",
    "history --prefix shop/ --diff",
    "undo --prefix shop/ --at {first} --dry-run",
    "apply shop.yaml --prefix shop/ --check",
]

LISTINGS = ["list shop/ --values", "find db/ --values", "watch shop/ --initial --count 2"]


@pytest.fixture
def first(network, monkeypatch, tmp_path):
    """Store a password and a URL, and change both. Return the revision before the change."""
    world = simulated_cluster(network, monkeypatch)
    world.put("shop/db/password", b"old-hunter2")
    revision = world.put("shop/db/url", b"postgres://shop:old-hunter2@db1/shop")
    world.put("shop/db/password", b"new-hunter2")
    world.put("shop/db/url", b"postgres://shop:new-hunter2@db2/shop")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.yaml").write_text("db:\n  url: postgres://shop:third-hunter2@db3/shop\n")
    return revision


@pytest.mark.parametrize("command", PREVIEWS + LISTINGS)
def test_a_terminal_and_a_pipe_mask_unless_asked_not_to(cloudctl, first, terminal, command):
    for output in ([], ["-o", "plain"], ["-o", "json"], *[["--full"]] * (command in PREVIEWS)):
        words = [*command.format(first=first).split(), *output]
        on_terminal = RecordingTerminal()
        watched = cloudctl(*words, on=on_terminal)
        piped, hidden, shown = (cloudctl(*words, *option) for option in ([], ["--hide-secrets"], ["--show-secrets"]))
        assert (watched.err.count(REMARK), piped.err.count("--show-secrets")) == (1, 1)
        assert "--show-secrets" not in hidden.err + shown.err
        for text in (on_terminal.getvalue(), hidden.out.decode()):
            assert "hunter2" not in text and "shop/db/password" in text
            assert ("****" in text, "db2" in text, '"masked": true' in text) == (
                (False, False, True) if "json" in output else (True, True, False)
            )
        assert b"hunter2" in shown.out and b"****" not in shown.out

        gives_values = command.startswith(("list", "find")) or (command.startswith("history") and "json" in output)
        assert watched.status == hidden.status == shown.status == (4 if "--check" in command else 0)
        assert (piped.status, piped.out) == ((1, b"") if gives_values else (shown.status, hidden.out))


def test_a_pipe_gets_no_line_if_a_later_page_has_a_secret(cloudctl, network, monkeypatch):
    world = simulated_cluster(network, monkeypatch)
    for key in ("a", "b", "c", "password", "token"):
        world.put(key, b"v")
    monkeypatch.setattr("minicloud.cli.commands.keys.MAX_PAGE_ITEMS", 2)
    monkeypatch.setattr("minicloud.cli.display.output.MAX_HELD_BYTES", 5)
    assert cloudctl("list", "--values", "--limit", "3").out == b"a\tv\nb\tv\nc\tv\n"
    assert cloudctl("list").status == 0
    refused = cloudctl("list", "--values")
    assert (refused.status, refused.out) == (1, b"")
    assert refused.err.startswith("Has a secret: password\nHas a secret: token\nError: ")


def test_an_amount_of_time_is_masked_if_it_is_compared_with_a_password(cloudctl, first):
    cloudctl("put", "token_days", "30")
    cloudctl("put", "pin", "7382")
    compared = cloudctl("diff", "token_days", "pin").out
    assert b"****" in compared and b"7382" not in compared


def test_the_program_of_a_watch_cannot_get_masks(cloudctl):
    refused = cloudctl("watch", "--hide-secrets", "--", sys.executable)
    assert (refused.status, "gets the values" in refused.err) == (2, True)


@pytest.mark.parametrize(
    ("command", "stored"),
    [("undo shop/db/url --yes", b"old-hunter2@db1"), ("apply shop.yaml --prefix shop/ --yes", b"third-hunter2@db3")],
)
def test_the_preview_before_a_write_is_masked_but_the_real_value_is_stored(cloudctl, first, terminal, command, stored):
    with redirect_stderr(terminal):  # That preview goes to stderr, so stdout does not decide.
        assert cloudctl(*command.split()).status == 0
    assert "****" in terminal.getvalue() and "hunter2" not in terminal.getvalue()
    assert stored in cloudctl("get", "shop/db/url").out


def test_a_pipeline_masks_the_preview_before_a_write(cloudctl, first):
    assert "hunter2" not in cloudctl("undo", "shop/db/url", "--yes").err
    assert "hunter2" in cloudctl("undo", "shop/db/url", "--yes", "--show-secrets").err


@pytest.mark.parametrize("command", ["get shop/db/password -o json", "export shop/"])
def test_get_and_export_never_mask(cloudctl, first, monkeypatch, command):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert b"new-hunter2" in cloudctl(*command.split()).out


def test_hidden_values_stay_hidden_and_need_no_remark(cloudctl, first, terminal):
    assert REMARK not in cloudctl("history", "--hide-values", on=terminal).err
    cloudctl("history", "--hide-values", "--show-secrets", on=terminal)
    assert "db2" not in terminal.getvalue()


@pytest.mark.parametrize("command", PREVIEWS + LISTINGS)
def test_the_two_options_exclude_each_other(cloudctl, command):
    refused = cloudctl(*command.format(first=1).split(), "--show-secrets", "--hide-secrets")
    assert refused.status == 2 and "not both" in refused.err


@pytest.mark.parametrize(
    ("key", "old", "new", "line"),
    [
        ("password", b"one", b"two", "~ password: **** -> ****(changed)"),
        ("password", b"one", b"one", "~ password: only its flags change"),
        ("password", b"one", b"one\n", "~ password: **** -> ****\\n"),
        ("password", b"", b"one", "~ password:  -> ****"),
        ("password", b"one\ntwo", b"one\n\xff", "~ password: **** -> ****(changed)"),
        ("url", b"db://a:one@x", b"db://a:one@y", "~ url: db://a:****@x -> db://a:****@y"),
        ("url", b"db://a:one@x", b"db://a:two@y", "~ url: db://a:****@x -> db://a:****(changed)@y"),
        ("url", b"db://:1@x db://:2@y", b"db://:2@y", "~ url: db://:****@x db://:****@y -> db://:****@y"),
        (
            "url",
            b"db://:1@x db://:2@y",
            b"db://:2@x db://:1@y",
            "~ url: db://:****@x db://:****@y -> db://:****(changed)@x db://:****(changed)@y",
        ),
    ],
)
def test_a_mask_says_whether_its_secret_has_changed(key, old, new, line):
    change = Masks(is_on=True, is_default=True).change(KeyChange(key, "change", new, old))
    assert DiffRenderer().lines(change) == [line]


def test_json_omits_only_the_values_with_a_secret_even_if_they_are_not_text(cloudctl, network, monkeypatch):
    world = simulated_cluster(network, monkeypatch)
    for value in (b"db://x", b"\xff db://a:one@x", b"db://y"):
        world.put("url", value)
    plain, masked = (
        json.loads(cloudctl("history", "--diff", "-o", "json", option).out)["versions"]
        for option in ("--show-secrets", "--hide-secrets")
    )
    del plain[0]["previous_value_base64"], plain[1]["value_base64"]
    plain[0].pop("previous_value", None)
    plain[1].pop("value", None)
    assert masked == [{**plain[0], "masked": True}, {**plain[1], "masked": True}, plain[2]]
