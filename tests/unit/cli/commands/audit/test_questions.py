"""Questions about folders, unknown names, ``auth_reads`` and the runs of a pipeline."""

import sys

import pytest

from tests.support.audit_archives import KEY, ClusterFiles, NodeFiles, at, column, has_note


def test_a_folder_has_the_changes_readers_and_tokens_of_its_keys(lone, ask, cloudctl, archive):
    for name, prefix in (("inner", "shop/db/"), ("outer", "sh"), ("beside", "shopping/")):
        lone.token(1, name, prefix)
    for key in (KEY, "shop", "shopping/list", "shop/"):
        lone.put(2, key)
    lone.change(3, "ann", "forget", prefix="shop/db/")
    (node,) = lone.nodes
    node.access(4, "bob", key=KEY)
    node.access(5, "bob", prefix="")
    node.access(6, "eve", "refused", route="GET /kv/{key}", key=KEY)
    answer = ask(key="shop/")
    assert column(answer["changes"], "key") == [KEY, "shop/", None]
    assert answer["reads"] == [
        {"by": "bob", "addresses": ["10.0.0.7"], "first": at(4), "last": at(5), "of": ["*", KEY]}
    ]
    assert column(answer["refusals"], "by") == ["eve"]
    assert column(answer["tokens"], "token") == ["(admin)", "inner", "outer"]
    assert f"* {KEY}" in cloudctl("audit", str(archive), "--key", "shop/").out.decode()


@pytest.mark.parametrize(
    ("fields", "is_read"),
    [
        ({"key": "shop"}, False),
        ({"key": "sh…"}, True),
        ({"key": "shop/…"}, True),
        ({"prefix": "shop/db/", "delimiter": "/"}, True),
        ({"prefix": "shop/", "delimiter": "/"}, True),
        ({"prefix": "", "delimiter": "/"}, False),
        ({"prefix": "shopping/"}, False),
    ],
)
def test_a_line_covers_a_folder_if_it_might_mean_one_of_its_keys(lone, ask, fields, is_read):
    lone.nodes[0].access(1, "bob", **fields)
    assert bool(ask(key="shop/")["reads"]) == is_read


@pytest.mark.parametrize(
    ("option", "name", "status"),
    [
        *(("--key", name, 0) for name in (KEY, "shop/", "restored")),
        *(("--key", name, 3) for name in (KEY + "d", "shop", "shop/*", "shops/", "listed/")),
        *(("--by", name, 0) for name in ("ann", "unused", "backup", "(anonymous)", "(invalid)", "(admin)")),
        *(("--by", name, 3) for name in ("Ann", "(Admin)")),
    ],
)
def test_a_name_that_no_line_of_any_period_has_gives_3(lone, cloudctl, archive, option, name, status):
    lone.token(1, "unused")
    lone.put(2, KEY)
    for fields in ({"prefix": ""}, {"prefix": "listed/"}, {"key": "restored"}):
        lone.nodes[0].access(3, "backup", **fields)
    result = cloudctl("audit", str(archive), option, name, "--since", at(500))
    assert (result.status, f"No line names {name}," in result.out.decode()) == (status, status == 3)


def test_an_unknown_name_still_gets_its_answer_and_6_wins(lone, ask):
    lone.nodes[0].access(3, "backup", prefix="")
    assert column(ask(key=KEY)["reads"], "by") == ["backup"] and ask(by="nobody")["secrets"] == []
    lone.nodes[0].gap(4, 5, 9)
    answer = ask(key=KEY)
    assert answer["missing"] and has_note(answer, "No line names")


def test_a_change_whose_key_was_cut_counts_for_each_key_that_it_might_mean(lone, ask):
    lone.put(1, "hook?token=…")
    lone.put(2, "hook…")
    assert column(ask(key="hook?token=abc")["changes"], "key") == ["hook?token=…"]
    assert ask(key="hook")["changes"] == ask(key="hooks")["changes"] == []


def test_a_note_explains_a_listed_read_that_is_older_than_the_period(lone, ask):
    lone.nodes[0].access(50, "bob", key=KEY)
    lone.nodes[0].access(50, "eve", "write")
    for question in ({"key": KEY}, {"by": "bob"}, {}):
        explained = [has_note(ask(since=since, **question), "hour before the period") for since in (50, 51, 110)]
        assert explained == [False, True, False]
    assert not any(has_note(ask(since=51, **other), "hour") for other in ({"key": "other"}, {"by": "eve"}))


def test_a_python_without_sqlite_gets_one_line(lone, cloudctl, archive, monkeypatch):
    monkeypatch.setitem(sys.modules, "sqlite3", None)
    result = cloudctl("audit", str(archive))
    assert (result.status, result.err.count("\n")) == (1, 1) and "sqlite3" in result.err


@pytest.fixture
def warns(ask):
    return lambda **period: has_note(ask(key=KEY, **period), "Everybody could read")


def test_everybody_could_read_only_while_a_process_lacked_auth_reads(archive, warns):
    cluster = ClusterFiles(archive, has_ids=True)
    assert not warns()
    cluster.nodes[1].run(10, auth_reads=False)
    assert warns(since=500)
    cluster.nodes[1].run(20, auth_reads=True)
    assert [warns(), warns(until=10), warns(since=14, until=15), warns(since=21)] == [True, False, True, False]


def test_missing_lines_cast_no_doubt_on_the_starts_that_show_auth_reads(archive, ask):
    cluster = ClusterFiles(archive, has_ids=True)
    cluster.put(1, KEY)
    cluster.nodes[2].file("access").unlink()
    assert ask(key=KEY)["notes"] == ["These files show that auth_reads was on. For what is missing, that is unknown."]
    cluster.nodes[1].run(10, auth_reads=False)
    assert ask(key=KEY)["notes"] == ["Everybody could read the key, unless auth_reads was on."]


def test_an_older_process_may_have_lacked_auth_reads_until_its_upgrade_or_removal(cluster, warns):
    for node in cluster.nodes[:2]:
        node.run(10)
    assert warns(since=11)
    cluster.up.pop()
    cluster.change(20, "ann", "member_remove", member="n3")
    assert not warns(since=21)


def test_nothing_is_known_of_the_processes_before_the_log_was_turned_on(archive, warns):
    cluster = ClusterFiles(archive, [])
    node = NodeFiles(archive / "n1", "n1")
    node.run(100)
    node.start("changes", at(100))
    cluster.up = [node]
    cluster.put(1, KEY)
    assert warns() and not warns(since=101)


def test_runs_are_told_apart_by_their_claims(cluster, ask, cloudctl, archive):
    first, second = {"run_id": "9", "actor": "carol"}, {"run_id": "10", "actor": "\x1b[2J"}
    cluster.put(1, KEY, by="ci")
    one, two, _ = cluster.nodes
    one.access(2, "ci", key=KEY, claims=first)
    two.access(3, "ci", "write", address="10.0.0.8", claims=dict(reversed(first.items())))
    one.access(4, "ci", key="other", claims=second)
    one.access(5, "ci", key=KEY)
    addresses = ["10.0.0.7", "10.0.0.8"]
    answer = ask(by="ci")
    assert answer["runs"][0] == {
        "by": "ci",
        "claims": first,
        "addresses": addresses,
        "first": at(2),
        "last": at(3),
        "actions": ["read", "write"],
    }
    assert column(answer["runs"], "claims") == [first, second] and "claims" not in answer["changes"][0]
    assert column(ask(key=KEY)["runs"], "claims", "actions") == [(first, ["read"])]
    assert ask(by="ci", since=100)["runs"] == []
    text = cloudctl("audit", str(archive), "--by", "ci").out.decode()
    assert "actor: carol; run_id: 9; actions: read write" in text and "\x1b" not in text
