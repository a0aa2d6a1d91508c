"""How values are shown: as text, JSON or hex, and long ones in part."""

import base64
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage

pytestmark = pytest.mark.takes_turns

CHECKED = "document.querySelector('.formats input:checked').id"
DISABLED = "[...document.querySelectorAll('.formats input:disabled')].map((input) => input.id)"


def store(nodes: FakeNodes, **values: bytes) -> None:
    for key, value in values.items():
        nodes.put(key, value)


@pytest_twisted.ensureDeferred
async def test_a_key_is_shown_with_its_revisions_version_and_size(browser: Browser, nodes: FakeNodes) -> None:
    for revision in (17, 18, 19, 20, 1234):
        nodes.put("k", "Grüße\n".encode(), revision)
    keys = await KeysPage.open_key(browser, nodes, "k")
    assert await keys.page.text("value-title") == "k"
    details = [await keys.page.text(f"meta-{name}") for name in ("revision", "created", "version", "size")]
    assert details == ["1234", "17", "5", "8 bytes"]
    assert await keys.value() == "Grüße↵"
    reads = [url for url in keys.page.requests.values() if "/kv/" in url]
    assert len(reads) == 1, "one request is enough"


@pytest.mark.parametrize(
    ("value", "best", "impossible"),
    [
        (b"plain", "as-text", ["as-json"]),
        (b'{"a": 1}', "as-json", []),
        (b" [1, 2]\n", "as-json", []),
        (b"17", "as-text", ["as-json"]),
        (b'{"a": 1', "as-text", ["as-json"]),
        (b"\x1b[31mred", "as-hex", ["as-json"]),
        (b"\x00\xff", "as-hex", ["as-text", "as-json"]),
        (b"\xed\xa0\x80", "as-hex", ["as-text", "as-json"]),
        (b"", "as-text", ["as-json"]),
        (b"a\r\nb", "as-text", ["as-json"]),
    ],
)
@pytest_twisted.ensureDeferred
async def test_the_best_format_is_selected_and_impossible_ones_are_disabled(
    browser: Browser, nodes: FakeNodes, value: bytes, best: str, impossible: list[str]
) -> None:
    store(nodes, k=value)
    keys = await KeysPage.open_key(browser, nodes, "k")
    assert await keys.page.evaluate(CHECKED) == best
    assert await keys.page.evaluate(DISABLED) == impossible


@pytest_twisted.ensureDeferred
async def test_the_format_can_be_changed(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, k=b'{"b":[1,{}],"n":12345678901234567890,"\\u0041":"x"}', red=b"\x1b[31mred", crlf=b"a\r\nb")
    keys = await KeysPage.open_key(browser, nodes, "k")
    assert await keys.value() == (
        '{\n  "b": [\n    1,\n    {}\n  ],\n  "n": 12345678901234567890,\n  "\\u0041": "x"\n}'
    ), "numbers and escapes stay as they were written"
    assert "stored value has different white space" in await keys.page.text("value-hint")
    await keys.page.click("as-text")
    assert await keys.value() == '{"b":[1,{}],"n":12345678901234567890,"\\u0041":"x"}'
    assert await keys.page.text("value-hint") == ""
    await keys.page.click("as-hex")
    assert (await keys.value()).startswith("0000  7b 22 62 22 3a 5b")
    await keys.select("red")
    assert await keys.value() == f"0000  {'1b 5b 33 31 6d 72 65 64':47}  .[31mred"
    await keys.page.click("as-text")
    assert await keys.value() == "U+001B[31mred"
    await keys.select("crlf")
    assert await keys.value() == "aU+000D\nb"


@pytest_twisted.ensureDeferred
async def test_the_format_can_be_changed_with_the_keyboard(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, k=b'{"a": 1}')
    keys = await KeysPage.open_key(browser, nodes, "k")
    await keys.page.evaluate("document.getElementById('as-json').focus()")
    await keys.page.press("ArrowRight")
    assert await keys.page.evaluate(CHECKED) == "as-hex"
    assert (await keys.value()).startswith("0000  ")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_long_values_are_shown_in_part_and_downloaded_whole(
    browser: Browser, nodes: FakeNodes, tmp_path: Path
) -> None:
    long_text, long_bytes = "é".encode() * 200_000, bytes(range(256)) * 100
    store(nodes, long=long_text, **{"logs/a b?.bin": long_bytes})
    keys = await KeysPage.open_key(browser, nodes, "long")
    assert await keys.value() == "é" * 32 * 1024
    assert (await keys.page.text("value-hint")).startswith("Only the first 64.0 KiB (65,536 bytes) of 390.6 KiB")
    assert await keys.page.text("edit") == "Replace…"
    await keys.select("logs/a b?.bin")
    assert (await keys.value()).count("\n") == 1023, "sixteen bytes a line, and the first 16 KiB"
    saved = await browser.save_to(tmp_path)
    await keys.page.click("download")
    await saved
    assert (tmp_path / "a b_.bin").read_bytes() == long_bytes


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_keys_and_values_are_copied_exactly(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, **{"\u202ekey": "va\u200blue\x1b".encode(), "binary": b"\xff\x00"})
    keys = await KeysPage.open_key(browser, nodes, "\u202ekey")
    await keys.page.evaluate(
        "Object.defineProperty(navigator, 'clipboard', {value: {writeText: async (text) => { window.copied = text; }}})"
    )
    await keys.click("copy-key", "Name copied")
    assert await keys.page.evaluate("copied") == "\u202ekey"
    await keys.click("copy-value", "Value copied")
    assert await keys.page.evaluate("copied") == "va\u200blue\x1b"
    await keys.select("binary")
    await keys.click("copy-value", "Value copied as base64")
    assert base64.b64decode(await keys.page.evaluate("copied")) == b"\xff\x00"


@pytest_twisted.ensureDeferred
async def test_without_the_clipboard_api_copying_works_or_says_what_to_do(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, k=b"value")
    keys = await KeysPage.open_key(browser, nodes, "k")
    await keys.page.evaluate(
        """(() => {
            Object.defineProperty(navigator, "clipboard", {value: undefined});
            document.execCommand = () => { window.copied = document.activeElement.value; return window.allowed; };
            window.allowed = true;
        })()"""
    )
    await keys.click("copy-value", "Value copied")
    assert await keys.page.evaluate("copied") == "value"
    await keys.page.evaluate("window.allowed = false")
    assert "press Ctrl+C" in await keys.click("copy-value", "The browser does not let")


@pytest_twisted.ensureDeferred
async def test_an_empty_value_is_labelled(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, k=b"")
    keys = await KeysPage.open_key(browser, nodes, "k")
    assert await keys.page.text("value-hint") == "The value is empty."
    assert await keys.page.text("meta-size") == "0 bytes"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_last_selected_key_is_shown_even_if_an_earlier_one_loads_later(
    browser: Browser, nodes: FakeNodes
) -> None:
    store(nodes, slow=b"slow", fast=b"fast")
    keys = await KeysPage.open(browser, nodes)
    await keys.page.evaluate(
        """(() => {
            const real = window.fetch;
            window.fetch = async (path, options) => {
                const response = await real(path, options);
                if (String(path).includes("kv/slow")) await new Promise((resolve) => { window.release = resolve; });
                return response;
            };
        })()"""
    )
    await keys.click_row("slow")
    await keys.page.until("window.release !== undefined")
    await keys.select("fast")
    await keys.page.evaluate("(release(), new Promise((resolve) => setTimeout(resolve, 0)))")
    assert (await keys.page.text("value-title"), await keys.value()) == ("fast", "fast")
    assert await keys.page.evaluate("location.hash") == "#keys/fast"
