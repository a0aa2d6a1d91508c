"""A result is filled from its class, and a malformed response raises InvalidResponse."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from minicloud.client import responses
from minicloud.client.cluster_results import TopRow
from minicloud.client.errors import InvalidResponse
from minicloud.client.history_results import HistoryPage, HistoryRule, HistoryRules, KeyVersion
from minicloud.client.results import LeaseInfo, RestoreResult

VERSION = {"key": "k", "revision": 3, "time": "2027-01-04T10:00:00Z", "by": None, "note": None, "kind": "put"}
RULES = {"rules": [{"prefix": "", "versions": 2, "age": "1m"}], "history_bytes": 5, "max_history_bytes": 9}
LEASE = {"id": 7, "key_count": 0}
ROW = {"token": None, "addresses": ["a"], "node": "n", "request": "GET /", "forwarded": False, "seconds": 1.5}
ROW |= {"busy_seconds": 1, "requests": 2, "bytes": 3, "failed": {"404": 1}, "open": 0}


def parse(kind: Any, content: object) -> Any:
    return responses.parse(kind, SimpleNamespace(server="a", status=200, body=json.dumps(content).encode()))


def page_with(version: object) -> dict[str, object]:
    return {"versions": [version], "forgotten": []}


def test_times_values_and_null_texts_are_converted() -> None:
    sent = VERSION | {"value_base64": "/w==", "previous_value": "é", "new_field": 1}
    (version,) = parse(HistoryPage, page_with(sent)).versions
    time = datetime(2027, 1, 4, 10, tzinfo=UTC)
    assert version == KeyVersion("k", 3, time, None, "", "put", b"\xff", previous_value="é".encode())
    assert version.document == sent


def test_durations_renamed_fields_and_numbers_as_names_are_converted() -> None:
    assert parse(HistoryRules, RULES) == HistoryRules((HistoryRule("", 2, 60.0),), 5, 9)
    assert parse(TopRow, ROW).failed == {404: 1}


def test_a_missing_field_gets_its_default_and_is_empty_in_a_sparse_result() -> None:
    assert parse(RestoreResult, {"restored": 1, "revision": 2}) == RestoreResult(1, 2)
    assert parse(LeaseInfo, LEASE) == LeaseInfo(7, "", None, None, 0, None)


@pytest.mark.parametrize("name", VERSION)
def test_any_other_missing_field_is_refused(name: str) -> None:
    with pytest.raises(InvalidResponse, match=f"has no '{name}'"):
        parse(HistoryPage, page_with({key: value for key, value in VERSION.items() if key != name}))


@pytest.mark.parametrize(
    ("kind", "content", "fault"),
    [
        (LeaseInfo, {"id": 7}, "has no 'key_count'"),
        (LeaseInfo, LEASE | {"id": True}, "has an invalid 'id'"),
        (LeaseInfo, LEASE | {"id": None}, "has an invalid 'id'"),
        (LeaseInfo, LEASE | {"keys": "abc"}, "has an invalid 'keys'"),
        (LeaseInfo, LEASE | {"keys": [1]}, "has an invalid 'keys'"),
        (HistoryPage, {"forgotten": []}, "has no list of versions"),
        (HistoryPage, {"versions": []}, "has no 'forgotten'"),
        (HistoryPage, page_with(1), "has no list of versions"),
        (HistoryPage, page_with(VERSION | {"time": "noon"}), "has an invalid 'time'"),
        (HistoryPage, page_with(VERSION | {"kind": "other"}), "has an invalid 'kind'"),
        (HistoryPage, page_with(VERSION | {"value_base64": "!"}), "has an invalid value for 'k'"),
        (HistoryRules, RULES | {"rules": [{"prefix": "", "versions": 2, "age": "old"}]}, "has an invalid 'age'"),
        (TopRow, ROW | {"busy_seconds": 10**400}, "has an invalid 'busy_seconds'"),
        (TopRow, ROW | {"failed": {"many": 1}}, "has an invalid 'failed'"),
    ],
)
def test_a_malformed_field_is_named(kind: type, content: object, fault: str) -> None:
    with pytest.raises(InvalidResponse, match=fault):
        parse(kind, content)
