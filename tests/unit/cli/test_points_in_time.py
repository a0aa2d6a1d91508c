"""Moments as people type them."""

import json
import re
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from urllib.parse import parse_qs, urlsplit

import pytest

from minicloud.cli.points_in_time import as_local_time, parse_point_in_time
from tests.support.scripted_servers import Network, problem
from tests.unit.cli.in_process import SERVER, Cloudctl
from tests.unit.cli.real_routes import simulated_cluster

NOW = datetime(2026, 12, 27, 23, 30, tzinfo=UTC)
"""In Berlin, it is already the next day."""


@pytest.fixture
def in_berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patched:
        patched.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


sets_the_zone = pytest.mark.skipif(not hasattr(time, "tzset"), reason="needs a POSIX way to set the zone")


@pytest.mark.parametrize(
    ("typed", "sent"),
    [
        ("42", "42"),
        ("10m", "10m"),
        ("1h 30m", "1h 30m"),
        ("10min", "600s"),
        ("1w", "604800s"),
        ("2 hours ago", "7200s"),
        ("2026-01-31T12:00:00.123Z", "2026-01-31T12:00:00.123Z"),
        ("2026-01-31t12:00:00.123999999z", "2026-01-31T12:00:00.123Z"),
        ("2026-01-31 12:00 UTC", "2026-01-31T12:00:00.000Z"),
        ("2026-01-31 12:00:00 +0530", "2026-01-31T06:30:00.000Z"),
        ("2026-01-31T12:00:00-08:00", "2026-01-31T20:00:00.000Z"),
    ],
)
def test_what_has_one_meaning_everywhere_needs_no_remark(typed: str, sent: str) -> None:
    assert parse_point_in_time(typed, NOW) == (sent, "")


@sets_the_zone
@pytest.mark.parametrize(
    ("typed", "sent", "understood"),
    [
        ("0:15", "2026-12-27T23:15:00.000Z", "2026-12-28T00:15:00.000+01:00"),
        ("2026-12-27 09:19", "2026-12-27T08:19:00.000Z", "2026-12-27T09:19:00.000+01:00"),
        ("2026-07-01T09:19:05.25", "2026-07-01T07:19:05.250Z", "2026-07-01T09:19:05.250+02:00"),
        ("2026-12-27", "2026-12-26T23:00:00.000Z", "2026-12-27T00:00:00.000+01:00"),
        ("2026-10-25 03:00", "2026-10-25T02:00:00.000Z", "2026-10-25T03:00:00.000+01:00"),
        ("09:30Z", "2026-12-27T09:30:00.000Z", "2026-12-27T10:30:00.000+01:00"),
    ],
)
def test_a_missing_date_or_zone_is_filled_in(in_berlin: None, typed: str, sent: str, understood: str) -> None:
    assert parse_point_in_time(typed, NOW) == (sent, understood)


@sets_the_zone
@pytest.mark.parametrize(
    ("typed", "message"),
    [
        ("2026-03-29 02:30", "does not exist in local time"),
        ("2026-10-25 02:30", r"occurs twice .* Use 2026-10-25T02:30:00\+02:00 or 2026-10-25T02:30:00\+01:00"),
        ("23:50", r"2026-12-28T23:50:00.000\+01:00 is in the future. For an earlier day, include the date"),
        ("2027-01-01", "is in the future"),
    ],
)
def test_a_local_time_is_never_guessed(in_berlin: None, typed: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_point_in_time(typed, NOW)


@pytest.mark.parametrize(
    "typed",
    [
        " ",
        "soon",
        "-1",
        "1.5",
        "٤٢",
        "1y",
        "25:00",
        "9:5",
        "2026-02-30",
        "2026-12-27T",
        "01/02/2026",
        "0001-01-01T00:00+01",
    ],
)
def test_other_text_is_refused(typed: str) -> None:
    with pytest.raises(ValueError, match=r"expected a revision|does not exist|out of range"):
        parse_point_in_time(typed, NOW)


@pytest.mark.parametrize(
    "command",
    [
        "get k --at",
        "list --at",
        "export --all --format json --at",
        "history --since",
        "undo k --at",
        "undo --by ann --since",
    ],
)
def test_each_option_takes_a_local_time_and_says_what_it_understood(
    network: Network, cloudctl: Cloudctl, command: str
) -> None:
    network.serve(SERVER, always=problem(400, "bad_parameter"))
    arguments = command.split()
    option = arguments[-1]
    done = cloudctl(*arguments, "2020-06-01 12:00")
    (sent,) = parse_qs(urlsplit(network.seen[-1].uri).query)[option.removeprefix("--")]
    assert datetime.fromisoformat(sent) == datetime(2020, 6, 1, 12).astimezone()
    assert done.err.startswith(f"{option} means 2020-06-01T12:00:00.000")
    refused = cloudctl(*arguments, "soon")
    assert refused.status == 1
    assert f"{option}: expected a revision" in refused.err
    assert cloudctl(*arguments, "").status == 2


@sets_the_zone
@pytest.mark.medium
@pytest.mark.parametrize("options", [(), ("-o", "table"), ("--diff",)])
def test_a_time_from_the_history_means_the_same_with_and_without_its_offset(
    in_berlin: None, network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...]
) -> None:
    simulated_cluster(network, monkeypatch).put("k", b"v")
    (version,) = json.loads(cloudctl("history", "k", "-o", "json").out)["versions"]
    assert version["time"].endswith("Z")
    shown = re.search(r"(\S+)\+0[12]:00", cloudctl("history", "k", *options).out.decode())
    for typed in (shown[0], shown[1]):
        assert parse_point_in_time(typed, datetime.max.replace(tzinfo=UTC)).text == version["time"]


@sets_the_zone
@pytest.mark.parametrize("field", ["known_since_time", "cluster_time"])
def test_a_time_in_the_error_of_a_node_is_shown_in_local_time(
    in_berlin: None, network: Network, cloudctl: Cloudctl, field: str
) -> None:
    time = "2026-01-31T12:00:00.123Z"
    network.serve(SERVER, problem(410, "not_kept", f"any words ({time})", **{field: time}))
    assert "any words (2026-01-31T13:00:00.123+01:00)" in cloudctl("get", "k", "--at", "1").err


@sets_the_zone
def test_the_time_of_a_backup_keeps_its_precision_and_may_be_any_text(in_berlin: None) -> None:
    assert list(map(as_local_time, ["2026-01-31T12:00:00Z", "", "noon"])) == ["2026-01-31T13:00:00+01:00", "", "noon"]
