"""Which changes a failed service lists. The dashboard is tested with the same examples.

An example's ``history`` has the oldest version first. In its ``changes``, a field is left out if it
is empty, false or unknown.
"""

from datetime import datetime

import pytest

from minicloud.cli.rollout.changes import list_changes, query_of
from minicloud.cli.rollout.overview import services_in
from minicloud.client import HistoryPage, KeyVersion
from tests.unit.cli.rollout.examples import examples, items_in

EXAMPLES = examples("changes")


def version_of(key, revision, time=None, kind="put", previous_kind="put"):
    time = time and datetime.fromisoformat(time)
    return KeyVersion(key, revision, time, by=None, note="", kind=kind, value=None, previous_kind=previous_kind)


def page_of(example, prefix, since):
    found = [
        each for each in reversed(example["history"]) if each["key"].startswith(prefix) and each["revision"] > since
    ]
    versions = tuple(version_of(**each) for each in found[: example.get("page_size")])
    return HistoryPage(versions=versions, forgotten=(), next_cursor="more" if len(versions) < len(found) else "")


def without_empty(**fields):
    return {name: value for name, value in fields.items() if value}


def row_document(row):
    return {
        "revision": row.revision,
        "prefix": row.prefix,
        "keys": [version.key for version in row.shown],
        "can_undo": row.can_undo,
        "restorable": row.restorable_keys,
        **without_empty(more_keys=row.key_count - len(row.shown), is_cut=row.is_cut, later_revision=row.later_revision),
        **without_empty(lost=row.lost_keys, readers=list(map(list, row.readers))),
        **({} if row.before_crash_s is None else {"before_crash_s": row.before_crash_s}),
    }


def changes_document(example):
    services = services_in(items_in(example))
    (service,) = (each for each in services if each.name == "shop")
    query = query_of(service)
    if query is None:
        return None
    readable = [prefix for prefix in query.prefixes if prefix not in example.get("unreadable", ())]
    changes = list_changes(service, query, {each: page_of(example, each, query.since) for each in readable}, services)
    return {
        "prefixes": list(query.prefixes),
        "since": query.since,
        "rows": list(map(row_document, changes.rows)),
        **without_empty(hidden=len(changes.hidden), cut_prefixes=changes.cut_prefixes, needs_start=service.needs_start),
    }


@pytest.mark.parametrize("what", EXAMPLES)
def test_the_examples(what):
    assert changes_document(EXAMPLES[what]) == EXAMPLES[what]["changes"]
