"""The one parser of durations."""

from random import Random

import pytest

from minicloud.common.durations import format_ttl, parse_seconds, parse_ttl_ms, parse_typed_seconds


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("30", 30),
        ("1.5s", 1.5),
        (".5s", 0.5),
        ("30S", 30),
        ("500MS", 0.5),
        ("1h30m", 5400),
        ("1h 30m", 5400),
        ("1d", 86400),
        ("1m0s", 60),
        ("994ms", 0.994),
        ("1.9476945400238037s", 1.9476945400238037),
        ("250µs", 0.00025),
        ("100ns", 1e-7),
    ],
)
def test_a_duration_is_read_as_people_and_go_write_it(text, seconds):
    assert parse_seconds(text) == pytest.approx(seconds)


@pytest.mark.parametrize(
    "text", ["", ".", "s", "-1s", "1h30", "1 30", "1,5s", "1.2.3", "1e3", "1y", "٣s", "1s\n", "1s" * 9999]
)
def test_other_text_is_no_duration(text):
    assert parse_seconds(text) is None


def test_the_parts_of_a_duration_add_up_and_a_formatted_ttl_is_read_back():
    random = Random(1)
    units_ms = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
    for _ in range(300):
        counts = {unit: random.randrange(1, 1000) for unit in random.sample(list(units_ms), random.randint(1, 5))}
        text = "".join(
            f"{count}{random.choice((unit, unit if unit == 'm' else unit.upper()))}" for unit, count in counts.items()
        )
        total_ms = sum(count * units_ms[unit] for unit, count in counts.items())
        assert parse_ttl_ms(text) == parse_ttl_ms(format_ttl(total_ms / 1000)) == total_ms, text


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("90", 90), ("1h 30m", 5400), ("10min", 600), ("1W", 604800), ("1w2d", 777600), ("1.5 hours 3sec", 5403)],
)
def test_people_may_spell_units_out(text, seconds):
    assert parse_typed_seconds(text) == seconds


@pytest.mark.parametrize("text", ["", "min", "1mo", "1 month", "1y", "1w2", "-1w", "1w" * 9999])
def test_a_unit_without_a_fixed_length_is_refused(text):
    assert parse_typed_seconds(text) is None


@pytest.mark.parametrize("text", ["6M", "1.5M", "1h30M", "1M 30s", "1w 2M"])
def test_a_capital_m_is_no_unit(text):
    assert (parse_seconds(text), parse_typed_seconds(text)) == (None, None)
    assert parse_typed_seconds(text.lower())
