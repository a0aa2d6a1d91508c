"""How the key events of a Windows console become the answer to ``put --prompt``."""

import pytest

from minicloud.cli.console.windows_console import Event, read_text

LEFT, HOME, DELETE, SHIFT, ALT = 0x25, 0x24, 0x2E, 0x10, 0x12
LEFT_ALT_IS_HELD = 0x2


def press(key: int = 0, character: int = 0, modifiers: int = 0) -> list[Event]:
    return [Event(1, is_down, 1, key, character, modifiers) for is_down in (True, False)]


def typing(text: str) -> list[Event]:
    return [event for character in text for event in press(character=ord(character))]


def read(events: list[Event | None], pause_s: float = 0) -> str:
    waiting = iter(events)
    return read_text(lambda: next(waiting, None), pause_s)


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        pytest.param(typing("voilàK"), "voilàK", id="what getwch reports for Left"),
        pytest.param(typing("\ud83d\udd11"), "🔑", id="emoji"),
        pytest.param(typing("\bab\b\ud83d\udd11\bc"), "ac", id="backspace"),
        pytest.param(press(SHIFT) + typing("A"), "A", id="shift"),
        pytest.param([Event(1, True, 3, 0, ord("a"), 0)], "aaa", id="held key"),
        pytest.param([Event(2, True, 1, LEFT, ord("a"), 0)], "", id="mouse"),
        pytest.param(
            [*press(LEFT, modifiers=LEFT_ALT_IS_HELD), Event(1, False, 1, ALT, ord("à"), 0)], "à", id="Alt and a number"
        ),
        pytest.param([None, *typing("a"), None, None, *typing("b")], "ab", id="slow typing"),
    ],
)
def test_a_line_is_read_as_it_was_meant(events: list[Event | None], expected: str) -> None:
    assert read([*events, *typing("\r")]) == f"{expected}\r"


@pytest.mark.parametrize("key", [LEFT, HOME, DELETE])
@pytest.mark.parametrize("afterwards", ["\r", "\b\r"])
def test_an_editing_key_leaves_a_control_character_for_which_the_prompt_refuses(key: int, afterwards: str) -> None:
    assert read([*typing("ab"), *press(key), *typing(afterwards)]) == "ab\x1b\r"


def test_the_lines_that_follow_after_a_moment_are_read_too(monkeypatch: pytest.MonkeyPatch) -> None:
    tenths = iter(range(1000))
    monkeypatch.setattr("minicloud.cli.console.windows_console.time.monotonic", lambda: next(tenths) / 10)
    events = [*typing("a\r"), None, None, None, *typing("b\r"), None, None, None, *typing("c")]
    assert read(events, pause_s=0.5) == "a\rb\rc"


def test_ctrl_c_interrupts() -> None:
    with pytest.raises(KeyboardInterrupt):
        read([*typing("a\x03")])
