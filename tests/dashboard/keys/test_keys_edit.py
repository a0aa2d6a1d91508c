"""Creating, changing and deleting keys, also while other clients change them."""

from collections.abc import Callable

import pytest
import pytest_twisted

from minicloud.node.errors import ProposalUnresolved
from tests.dashboard.support.browser import CTRL, Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import KeysPage

pytestmark = pytest.mark.takes_turns

BEGIN = "/a//b/../%2Fx/ключ é?c#d&e=f+\\"
KEYS = [f"{BEGIN}{'x' * (1023 - len(BEGIN.encode()))}/", "..."]
"""The first one has everything that browsers, proxies or servers may change in a path. It is as long as keys can be."""
CONFLICT = "status of 412"
MISSING = "status of 404"
DIFF_ROWS = """[...document.querySelectorAll("#diff tr")]
    .map((row) => [row.className, ...[...row.children].map((cell) => cell.textContent)])"""
MINUS = "\u2212"
ASKS_BEFORE_LEAVING = """(() => {
    const event = new Event("beforeunload", {cancelable: true});
    window.dispatchEvent(event);
    return event.defaultPrevented;
})()"""


async def open_note(browser: Browser, nodes: FakeNodes) -> KeysPage:
    """Store a note of two lines, and open it."""
    nodes.put("note", b"one\ntwo", 10)
    return await KeysPage.open_key(browser, nodes, "note")


@pytest.mark.parametrize("node_id", ["node1", "node2"])
@pytest_twisted.ensureDeferred
async def test_any_key_can_be_created_and_read_through_any_node(
    browser: Browser, nodes: FakeNodes, node_id: str
) -> None:
    keys = await KeysPage.open(browser, nodes, node_id)
    for key in KEYS:
        await keys.create(key, f"value of {key[:5]}")
        record = nodes.record(key)
        assert record.value == f"value of {key[:5]}".encode()
        assert await keys.page.text("meta-revision") == await keys.page.text("meta-created") == str(record.revision)
    for key in KEYS:
        await keys.select(key)
        assert await keys.value() == f"value of {key[:5]}"


@pytest.mark.parametrize("key", [".", ".."])
@pytest_twisted.ensureDeferred
async def test_a_key_that_browsers_cannot_request_is_reported(browser: Browser, nodes: FakeNodes, key: str) -> None:
    nodes.put(key, b"v", 10)
    keys = await KeysPage.open(browser, nodes)
    await keys.click_row(key)
    assert "Use cloudctl" in await keys.message("Browsers cannot request the key")
    await keys.begin_new(key, "mine")
    assert "Use cloudctl" in await keys.click("save", "Browsers cannot request the key")
    assert await keys.editor_text() == "mine"
    assert nodes.record(key).value == b"v"


@pytest_twisted.ensureDeferred
async def test_a_value_without_a_key_is_not_saved(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await keys.create("", "v", "Enter a key.")
    assert await keys.page.focused() == "key"
    assert nodes.cluster.records == {}


@pytest_twisted.ensureDeferred
async def test_a_key_is_written_with_the_keyboard_alone(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await keys.page.evaluate("document.getElementById('new-key').focus()")
    await keys.page.press("Enter")
    assert await keys.page.focused() == "key"
    await keys.page.type("k")
    await keys.page.press("Tab")
    await keys.page.type("v")
    await keys.page.press("Enter", modifiers=CTRL)
    await keys.message("Created")
    assert await keys.page.focused() == "value-text"
    await keys.page.press("Tab")
    await keys.page.press("Enter")
    await keys.page.type("w")
    await keys.page.press("s", modifiers=CTRL)
    await keys.message("Saved")
    assert nodes.record("k").value == b"vw"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_enter_after_the_key_moves_to_the_value_and_saves_nothing(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    requests = await Requests.intercept(keys)
    await keys.page.click("new-key")
    await keys.page.type("k")
    await keys.page.press("Enter")
    assert await keys.page.focused() == "value"
    await requests.until_finished()
    assert await requests.sent("PUT") == []
    assert nodes.record("k") is None
    await keys.page.press("Enter")
    await keys.page.type("v")
    await keys.page.evaluate("document.getElementById('key').focus()")
    await keys.page.press("Enter", modifiers=CTRL)
    await keys.message("Created")
    assert nodes.record("k").value == b"\nv"


@pytest_twisted.ensureDeferred
async def test_an_empty_value_can_be_saved_with_the_keyboard(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await keys.begin_new("k", "")
    await keys.page.press("Tab")
    assert await keys.page.focused() == "expiry"
    await keys.page.press("Tab")
    assert await keys.page.focused() == "note"
    await keys.page.press("Tab")
    assert await keys.page.focused() == "save"
    await keys.page.press("Enter")
    await keys.message("Created")
    assert nodes.record("k").value == b""


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_editing_keeps_the_byte_order_mark_the_line_ends_and_compact_json(
    browser: Browser, nodes: FakeNodes
) -> None:
    values = {"bom": b"\xef\xbb\xbfone\ntwo", "crlf": b"one\r\ntwo\r\n", "json": b'{"a":1}'}
    for key, value in values.items():
        nodes.put(key, value, 10)
    keys = await KeysPage.open(browser, nodes)
    await keys.select("bom")
    await keys.page.click("edit")
    assert await keys.editor_text() == "\ufeffone\ntwo"
    await keys.page.click("cancel")
    await keys.select("json")
    await keys.page.click("edit")
    assert await keys.editor_text() == '{\n  "a": 1\n}'
    assert "saved on one line, as before" in await keys.page.text("editor-hint")
    await keys.page.fill("value", '{"a":1')
    assert "not valid JSON any more" in await keys.page.text("editor-hint")
    await keys.page.click("cancel")
    await keys.answer("yes")
    await keys.wait_for("value-view")
    await keys.select("crlf")
    await keys.edit("one\ntwo\nthree\n")
    assert nodes.record("crlf").value == b"one\r\ntwo\r\nthree\r\n"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_broken_json_replaces_valid_json_only_after_a_question(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("k", b'{"a":1}', 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    await keys.edit('{"a": 2}')
    await keys.begin_edit('{"a": 3,}')
    await keys.page.click("save")
    await keys.page.until_text("question-title", "Save broken JSON?")
    await keys.answer("no")
    assert (nodes.record("k").value, await keys.editor_text()) == (b'{"a":2}', '{"a": 3,}')
    await keys.page.click("save")
    await keys.answer("yes")
    await keys.message("Saved at revision")
    assert nodes.record("k").value == b'{"a": 3,}'

    await keys.begin_edit("still no JSON")
    keys.page.expect_errors(CONFLICT)
    nodes.put("k", b"[]")
    await keys.click("save", "Not saved")
    await keys.page.click("overwrite")
    await keys.answer("no")
    assert nodes.record("k").value == b"[]"


@pytest.mark.always
@pytest.mark.parametrize("value", [b"\x00\xffAB", b"a\x07", b"a\r\nb\nc", b"x" * (256 * 1024 + 1)])
@pytest_twisted.ensureDeferred
async def test_a_value_that_a_text_field_would_alter_can_only_be_replaced(
    browser: Browser, nodes: FakeNodes, value: bytes
) -> None:
    nodes.put("k", value, 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    assert await keys.page.text("edit") == "Replace…"
    assert "only replace the whole value" in await keys.page.text("edit-hint")
    await keys.page.click("edit")
    assert await keys.editor_text() == ""
    await keys.page.fill("value", "new")
    await keys.click("save", "Saved at revision")
    assert nodes.record("k").value == b"new"


@pytest.mark.always
@pytest.mark.parametrize("value", [b'{ "a": 1,"b":2 }', b"\x00\xffAB"])
@pytest_twisted.ensureDeferred
async def test_a_value_that_is_saved_without_a_change_stays_the_same(
    browser: Browser, nodes: FakeNodes, value: bytes
) -> None:
    nodes.put("k", value, 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    await keys.page.click("edit")
    await keys.click("save", "Saved at revision")
    assert nodes.record("k").value == value


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_conflict_shows_both_values_and_overwrites_nothing(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", b"one\nzwei\nthree", 90)
    keys.page.expect_errors(CONFLICT)
    await keys.edit("one\n2", "Not saved")
    assert await keys.is_visible("conflict")
    assert await keys.page.text("theirs-head") == "Theirs, revision 90"
    assert await keys.page.text("mine-head") == "Mine, from revision 10"
    assert await keys.page.evaluate(DIFF_ROWS) == [
        ["same", "", "one", "", "one"],
        ["differs", MINUS, "zwei", "+", "2"],
        ["differs", MINUS, "three", "", ""],
    ]
    assert await keys.page.text("conflict-hint") == "2 lines differ."
    assert await keys.page.focused() == "keep-editing", "the harmless answer"
    assert nodes.record("note").value == b"one\nzwei\nthree"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_overwrite_replaces_only_the_value_that_was_shown(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", b"theirs", 90)
    keys.page.expect_errors(CONFLICT)
    await keys.edit("mine", "Not saved")
    nodes.put("note", b"a third writer's", 91)
    await keys.click("overwrite", "Not saved")
    assert await keys.page.text("theirs-head") == "Theirs, revision 91"
    assert nodes.record("note").value == b"a third writer's"
    await keys.click("overwrite", "Saved at revision")
    assert nodes.record("note").value == b"mine"
    assert await keys.value() == "mine"


@pytest_twisted.ensureDeferred
async def test_a_conflict_can_be_resolved_with_their_value(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", b"theirs", 90)
    keys.page.expect_errors(CONFLICT)
    await keys.edit("mine", "Not saved")
    nodes.put("note", b"theirs, corrected", 91)
    await keys.page.click("use-theirs")
    await keys.answer("no")
    assert (await keys.is_visible("conflict"), await keys.editor_text()) == (True, "mine")
    await keys.use_theirs()
    await keys.page.until("document.getElementById('value-text').textContent === 'theirs, corrected'")
    assert await keys.page.text("meta-revision") == "91"
    assert nodes.record("note").value == b"theirs, corrected"
    await keys.edit("on top of theirs")
    assert nodes.record("note").value == b"on top of theirs"


@pytest_twisted.ensureDeferred
async def test_editing_can_continue_after_a_conflict(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", b"theirs", 90)
    keys.page.expect_errors(CONFLICT)
    await keys.edit("mine", "Not saved")
    await keys.page.click("keep-editing")
    assert await keys.editor_text() == "mine"
    await keys.page.fill("value", "mine and theirs")
    await keys.click("save", "Not saved")
    assert await keys.page.evaluate(DIFF_ROWS) == [["differs", MINUS, "theirs", "+", "mine and theirs"]]


@pytest_twisted.ensureDeferred
async def test_a_conflict_may_be_with_a_binary_value_or_a_deletion(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", b"\xff\x00", 90)
    keys.page.expect_errors(CONFLICT, MISSING)
    await keys.edit("mine", "Not saved")
    assert "Their value is not text (2 bytes)" in await keys.page.text("conflict-hint")
    nodes.delete("note")
    await keys.click("overwrite", "Not saved")
    assert await keys.page.text("conflict-title") == "Another client deleted this key"
    await keys.click("overwrite", "Created at revision")
    assert nodes.record("note").value == b"mine"


@pytest_twisted.ensureDeferred
async def test_a_deletion_by_another_client_can_be_accepted(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    await keys.begin_edit("mine")
    nodes.delete("note")
    keys.page.expect_errors(CONFLICT, MISSING)
    await keys.click("save", "Not saved")
    await keys.use_theirs()
    await keys.wait_for("no-value")
    assert await keys.names() == []


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_new_key_does_not_overwrite_an_existing_one(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await keys.begin_new("k", "mine")
    nodes.put("k", b"theirs", 90)
    keys.page.expect_errors(CONFLICT)
    await keys.click("save", "Not saved")
    assert await keys.page.text("conflict-title") == "This key already exists"
    assert nodes.record("k").value == b"theirs"


@pytest_twisted.ensureDeferred
async def test_a_comparison_leaves_out_equal_lines(browser: Browser, nodes: FakeNodes) -> None:
    lines = [f"line {n}" for n in range(4000)]
    nodes.put("k", "\n".join(lines).encode(), 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    nodes.put("k", "\n".join([*lines[:2000], "theirs", *lines[2000:]]).encode(), 90)
    keys.page.expect_errors(CONFLICT)
    await keys.edit("\n".join(["mine", *lines]), "Not saved")
    rows = await keys.page.evaluate(DIFF_ROWS)
    assert rows[0] == ["differs", "", "", "+", "mine"]
    assert ["equal", "1,994 equal lines"] in rows
    assert ["differs", MINUS, "theirs", "", ""] in rows
    assert len(rows) == 1 + 3 + 1 + 3 + 1 + 3 + 1


@pytest_twisted.ensureDeferred
async def test_a_long_comparison_is_shown_in_part(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", "\n".join(f"theirs {n}" for n in range(3000)).encode(), 90)
    keys.page.expect_errors(CONFLICT)
    await keys.edit("\n".join(f"mine {n}" for n in range(3000)), "Not saved")
    rows = await keys.page.evaluate(DIFF_ROWS)
    assert rows[-1] == ["equal", "2,000 more rows are not shown."]
    assert len(rows) == 1001


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_key_is_deleted_only_after_a_confirmation(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    await keys.delete("Not deleted.", answer="no")
    await keys.page.click("delete")
    await keys.page.until("document.getElementById('question').open")
    assert await keys.page.text("question-key") == "note"
    assert await keys.page.evaluate("document.activeElement.value") == "no", "the harmless answer has the focus"
    await keys.page.evaluate("document.getElementById('value-message').textContent = ''")
    await keys.page.press("Escape")
    await keys.message("Not deleted.")
    assert nodes.record("note") is not None
    await keys.delete()
    assert nodes.record("note") is None
    assert await keys.page.text("no-value-title") == "note"
    assert await keys.names() == []
    await keys.page.click("no-value-action")
    assert await keys.page.evaluate("document.getElementById('key').value") == "note"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_value_that_another_client_changed_is_not_deleted(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    nodes.put("note", b"theirs", 90)
    keys.page.expect_errors(CONFLICT, MISSING)
    await keys.delete("Not deleted: another client changed the key")
    assert nodes.record("note").value == b"theirs"
    assert (await keys.value(), await keys.page.text("meta-revision")) == ("theirs", "90")
    nodes.delete("note")
    await keys.delete("Another client has already deleted this key")


@pytest_twisted.ensureDeferred
async def test_a_missing_key_can_be_created(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open_at(browser, nodes.url(), "nowhere")
    keys.page.expect_errors(MISSING)
    await keys.wait_for("no-value")
    assert await keys.page.text("no-value-text") == "This key does not exist."
    await keys.page.click("no-value-action")
    await keys.page.fill("value", "v")
    await keys.click("save", "Created")
    assert nodes.record("nowhere").value == b"v"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_unsaved_text_is_discarded_only_after_a_confirmation(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("other", b"other", 11)
    keys = await open_note(browser, nodes)
    await keys.begin_edit("half a thought")
    for action in ("row", "new", "cancel", "link"):
        if action == "link":
            await keys.page.evaluate("location.hash = '#keys/other'")
        elif action in ("new", "cancel"):
            await keys.page.click("new-key" if action == "new" else "cancel")
        else:
            await keys.click_row("other")
        await keys.answer("no")
        await keys.page.until("!document.getElementById('question').open && location.hash === '#keys/note'")
        assert await keys.editor_text() == "half a thought"
        assert await keys.is_visible("editor")
    assert await keys.page.evaluate(ASKS_BEFORE_LEAVING)
    await keys.click_row("other")
    await keys.answer("yes")
    await keys.page.until("document.getElementById('value-title').textContent === 'other'")
    assert not await keys.page.evaluate(ASKS_BEFORE_LEAVING)
    await keys.page.click("edit")
    await keys.click_row("note")
    await keys.page.until("document.getElementById('value-title').textContent === 'note'")
    assert nodes.record("note").value == b"one\ntwo"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_late_close_event_does_not_answer_the_next_question(browser: Browser, nodes: FakeNodes) -> None:
    """The event comes a moment after the dialog closed. By then, the dialog may be open again."""
    nodes.put("other", b"other", 11)
    keys = await open_note(browser, nodes)
    await keys.begin_edit("half a thought")
    dialog = "document.getElementById('question')"
    await keys.page.evaluate(f"""(async () => {{
        document.getElementById("cancel").click();
        {dialog}.querySelector("[value=no]").click();
        await null; // The page handles the answer first, as between two clicks.
        await null;
        document.getElementById("cancel").click();
        await new Promise((resolve) => {dialog}.addEventListener("close", resolve, {{once: true}}));
    }})()""")
    assert await keys.page.evaluate(f"{dialog}.open"), "the event belongs to the first question"
    await keys.answer("yes")
    await keys.wait_for("value-view")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_write_with_an_unknown_outcome_can_be_retried(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_note(browser, nodes)
    keys.page.expect_errors("status of 504", CONFLICT)
    nodes.cluster.nodes["node1"].script.append(ProposalUnresolved())
    assert "safe to save again" in await keys.edit("mine", "The change was proposed")
    assert await keys.editor_text() == "mine"
    nodes.put("note", b"mine", 90)
    await keys.click("save", "This value is already stored, at revision 90")
    assert await keys.page.text("meta-revision") == "90"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_if_the_node_stops_the_errors_appear_beside_their_buttons_and_no_text_is_lost(
    browser: Browser, make_nodes: Callable[..., FakeNodes]
) -> None:
    nodes = make_nodes()
    nodes.put("note", b"one", 10)
    keys = await KeysPage.open_key(browser, nodes, "note")
    keys.page.expect_errors("ERR_")
    await nodes.stop("node1")
    assert "may have taken effect" in await keys.edit("mine", "The node did not respond")
    assert await keys.editor_text() == "mine"
    await keys.click("refresh", "The node did not respond", element="tree-message")
    assert await keys.names() == ["note"]
    assert not await keys.page.evaluate("document.getElementById('tree-retry').hidden")
