"""``cloudctl audit`` gives an auditor the right answer, and says what the answer rests on."""

import bz2
import errno
import gzip
import json
import lzma
import shutil
import time
from pathlib import Path

import pytest

from minicloud.audit.log import AuditLog, Position
from minicloud.audit.reading import tables
from minicloud.audit.rotation import line_of
from minicloud.cli.display import audit_report
from minicloud.storage.fs.real_files import RealFiles
from tests.support.audit_archives import DAY, KEY, MIDNIGHT_MS, ClusterFiles, NodeFiles, at, column, has_note, seen
from tests.support.processes import TOP

OF_0_22 = TOP / "tests/releases/kept/audit-0.22"
"""Three nodes of 0.22 have written these files."""

OF_0_23 = TOP / "tests/releases/kept/audit-0.23"


def periods(answer):
    assert answer["tokens"][0] == {"token": "(admin)", "from": None, "to": None}
    return column(answer["tokens"][1:], "token", "from", "to")


# The files


def test_it_needs_no_cluster_and_no_token(cluster, ask, monkeypatch):
    monkeypatch.setenv("MINICLOUD_CLIENT", "a-folder-that-is-lost")
    assert column(ask()["nodes"], "node") == ["n1", "n2", "n3"]


@pytest.mark.parametrize(
    ("name", "pack"),
    [
        ("access.jsonl.1799452800", bytes),
        ("access.jsonl~", bytes),
        ("access.jsonl.1", bytes),
        ("access.jsonl.1.gz", gzip.compress),
        ("access.jsonl.1.gz.1799452800", gzip.compress),
        ("access.jsonl-20270108.xz", lzma.compress),
        ("access.2.jsonl.bz2", bz2.compress),
        ("deep/er/access - Copy.jsonl", bytes),
        ("access.jsonl.saved", lambda data: data.decode().replace("\n", "\r\n\r\n").encode("utf-16")),
        ("access.jsonl.marked", lambda data: b"\xef\xbb\xbf" + data.rstrip()),
    ],
)
def test_renamed_packed_and_resaved_files_are_read(lone, ask, name, pack):
    (node,) = lone.nodes
    node.access(1, "bob", key="café")
    piece = node.rotate("access")
    node.access(2, "eve", key="café")
    (node.folder / name).parent.mkdir(parents=True, exist_ok=True)
    (node.folder / name).write_bytes(pack(piece.read_bytes()))
    piece.unlink()
    (node.folder / ".access.jsonl.Xy12ab").write_text("what rsync is writing\n")
    answer = ask(key="café")
    assert (list(seen(answer)), answer["missing"]) == (["bob", "eve"], [])


@pytest.mark.medium
def test_the_files_of_the_real_writer_are_one_chain(archive, ask):
    (archive / "n1").mkdir(parents=True)
    for day in range(1, 4):
        now_s = MIDNIGHT_MS / 1000 + day * 86400
        log = AuditLog(RealFiles(archive / "n1"), "n1", None, 0, lambda: 0.0, lambda now_s=now_s: now_s)
        revision = 5 * day - 4
        line = line_of({"revision": revision, "time": at(day * DAY), "by": "ann", "action": "put", "key": KEY})
        log.add_changes(line, revision, Position("c", revision, 1, revision))
        log.add_access({"by": f"reader{day}", "address": "::1", "action": "read", "key": KEY, "revision": revision})
        log.write_queued()
        log.close()
    answer = ask(key=KEY)
    assert (seen(answer), answer["missing"]) == ({"reader1": 1, "reader2": 6, "reader3": 11}, [])
    for stem in ("changes", "access"):
        max((archive / "n1").glob(f"{stem}-*")).unlink()
    changes, reads = ask(key=KEY)["missing"]
    assert "revisions 2 to 6" in changes and "n1 lacks reads" in reads


def test_repeats_are_dropped_even_if_another_release_words_them_differently(cluster, ask, archive):
    revisions = [cluster.put(minute, KEY) for minute in (1, 2)]
    node = cluster.nodes[0]
    node.restart()
    for revision, minute in zip(revisions, (1, 2), strict=True):
        line = {"revision": revision, "time": at(minute), "by": "ann", "action": "put", "key": KEY, "new": 0}
        node.write("changes", line, now=at(3))
    shutil.copytree(archive / "n2", archive / "again")
    answer = ask(archive, archive / "n3", key=KEY)
    assert column(answer["changes"], "revision") == revisions
    assert len(answer["nodes"]) == 3 and not has_note(answer, "used twice")


def test_an_unfinished_last_line_is_ignored(lone, ask):
    lone.put(1, KEY)
    lone.nodes[0].access(2, "bob", key=KEY)
    whole = ask(key=KEY)
    for stem in ("changes", "access"):
        with lone.nodes[0].file(stem).open("ab") as file:
            file.write(b'{"time":"2023-11-14T00:03:00.000Z","by":"caf\xc3')
    assert ask(key=KEY) == whole


def test_without_any_file_it_fails(cloudctl, tmp_path):
    (tmp_path / "access.log").touch()
    for folder, words in (("", "no file of the audit log"), ("nowhere", "nowhere"), ("access.log", "access.log")):
        result = cloudctl("audit", str(tmp_path / folder))
        assert (result.status, result.out) == (1, b"") and words in result.err


def test_a_folder_that_cannot_be_read_is_an_error(cluster, cloudctl, archive, monkeypatch):
    iterdir = Path.iterdir

    def refuse_n2(folder):
        if folder.name == "n2":
            raise PermissionError(errno.EACCES, "Permission denied", str(folder))
        return iterdir(folder)

    monkeypatch.setattr(Path, "iterdir", refuse_n2)
    result = cloudctl("audit", str(archive))
    assert result.status == 1 and "n2: Permission denied" in result.err


# --key


def test_a_key_has_its_own_changes_and_all_restores_by_revision(cluster, ask):
    cluster.put(5, KEY, note="ticket 7")
    cluster.put(6, KEY + "2")
    cluster.token(7, "bob")
    cluster.change(1, "bob", "delete", key=KEY)  # The leader's clock has gone back.
    cluster.change(8, "ann", "restore", count=3)
    cluster.change(9, "ann", "forget", prefix="shop/")
    cluster.change(9, "ann", "forget", prefix="bank/")
    answer = ask(key=KEY)
    assert column(answer["changes"], "action") == ["put", "delete", "restore", "forget"]
    assert answer["changes"][0]["note"] == "ticket 7"
    assert answer["notes"] == ["Everybody could read the key, unless auth_reads was on."]


def test_a_reader_has_one_row_for_all_nodes(cluster, ask):
    revision = cluster.put(1, KEY)
    cluster.nodes[0].access(9, "bob", key=KEY, revision=revision)
    cluster.nodes[1].access(2, "bob", address="10.0.0.66", prefix="shop/", revision=revision)
    cluster.nodes[2].access(20, "bob", "write", address="10.0.0.9")
    cluster.nodes[2].access(30, "eve", "refused", route="GET /kv/{key}", key=KEY)
    answer = ask(key=KEY)
    addresses = ["10.0.0.66", "10.0.0.7"]
    assert answer["reads"] == [
        {"by": "bob", "addresses": addresses, "first": at(2), "last": at(9), "revision": revision}
    ]
    assert column(answer["refusals"], "by", "routes") == [("eve", ["GET /kv/{key}"])]


@pytest.mark.parametrize(
    ("fields", "is_read"),
    [
        ({"key": KEY}, True),
        ({"key": "shop/db/pass"}, False),
        ({"key": "shop/db/pass…"}, True),
        ({"key": KEY + "…"}, False),
        ({"prefix": "shop/d…"}, True),
        ({"prefix": "bank/…"}, False),
        ({"prefix": ""}, True),
        ({"prefix": KEY}, True),
        ({"prefix": "bank/"}, False),
        ({"prefix": "shop/", "delimiter": "/"}, False),
        ({"prefix": "shop/db/", "delimiter": "/"}, True),
        ({"prefix": "", "many": True}, True),
    ],
)
def test_a_line_covers_all_keys_that_it_might_mean(lone, ask, fields, is_read):
    lone.nodes[0].access(1, "bob", **fields)
    answer = ask(key=KEY)
    assert bool(answer["reads"]) == is_read
    assert has_note(answer, "bob") == ("many" in fields)


def test_each_reader_gets_the_newest_value_that_it_may_have_seen(lone, ask):
    (node,) = lone.nodes
    node.access(1, "before", prefix="shop/", revision=lone.revision)
    first = lone.put(2, KEY)
    node.access(3, "exact", key=KEY, revision=first)
    node.access(4, "listing", prefix="shop/", revision=lone.put(4, "shop/other"))
    node.access(5, "early watch", prefix="shop/")
    node.access(11, "late watch", prefix="shop/")
    second = lone.put(70, KEY)
    node.access(71, "same value", key=KEY, revision=second + 1)
    node.access(-500, "slow clock", key=KEY, revision=second)
    restored = lone.change(200, "ann", "restore", count=1)
    node.access(201, "restored", key=KEY, revision=restored)
    expected = dict.fromkeys(["exact", "listing", "early watch"], first) | {"before": None, "restored": restored}
    assert seen(ask(key=KEY)) == expected | dict.fromkeys(["late watch", "same value", "slow clock"], second)


def test_a_watch_ends_with_its_token(lone, ask):
    names = ("left", "stayed", "came-back")
    for name in names:
        lone.token(1, name, "shop/")
    first = lone.put(2, KEY)
    for name in names:
        lone.nodes[0].access(3, name, prefix="shop/")
    lone.revoke(4, "left")
    lone.token(4, "came-back", "bank/", action="token_edit")
    second = lone.put(5, KEY)
    lone.token(6, "came-back", "shop/", action="token_edit")
    assert seen(ask(key=KEY)) == {"left": first, "stayed": second, "came-back": second}


def test_a_read_names_its_revision_although_the_put_is_missing(lone, ask):
    lone.put(1, KEY)
    lone.nodes[0].gap(3, 5, 20)
    lone.nodes[0].access(4, "bob", key=KEY, revision=17)
    lone.nodes[0].access(4, "eve", key=KEY, revision=25)
    assert seen(ask(key=KEY)) == {"bob": 17, "eve": 25}


def test_tokens_follow_rotations_edits_and_revocations(cluster, ask):
    cluster.token(1, "all")
    cluster.token(2, "bank", "bank/")
    cluster.token(3, "reader", "bank/", read_prefixes=["shop/"])
    cluster.token(4, "shop", "shop/")
    cluster.token(5, "shop", "shop/", action="token_rotate")
    cluster.token(6, "shop", "shop/web/", action="token_edit")
    cluster.token(7, "shop", "shop/db/", action="token_edit")
    cluster.revoke(8, "shop")
    cluster.token(9, "shop", KEY)
    shop = [("shop", at(4), at(6)), ("shop", at(7), at(8)), ("shop", at(9), None)]
    assert periods(ask(key=KEY)) == [("all", at(1), None), ("reader", at(3), None), *shop]


def test_a_ttl_ends_a_token_even_if_the_files_end_first(lone, ask):
    for name in ("expired", "rotated", "edited"):
        lone.token(1, name, ttl_ms=600_000)
    lone.token(1, "lasting", ttl_ms=round(time.time() * 1000))
    lone.token(5, "rotated", action="token_rotate", ttl_ms=600_000)
    lone.token(5, "edited", "shop/", action="token_edit", ttl_ms=600_000)
    lone.change(11.5, "(cluster)", "token_expire", token="expired")
    ends = {name: end for name, _, end in periods(ask(key=KEY))}
    assert ends == {"expired": at(11.5), "rotated": at(15), "edited": at(11), "lasting": None}


def test_a_token_for_jwts_shows_its_issuer_and_subject(lone, ask, cloudctl, archive):
    origin = {"issuer": "https://gitlab.example", "subject": "project_path:shop"}
    lone.token(1, "ci+shop@example", **origin)
    assert origin.items() <= ask(key=KEY)["tokens"][1].items()
    assert origin.items() <= ask(by="ann")["changes"][0].items()
    for question in (("--key", KEY), ("--by", "ann")):
        text = cloudctl("audit", str(archive), *question).out.decode()
        assert "issuer: https://gitlab.example; subject: project_path:shop" in text


# --by, and all authors


def test_an_author_has_changes_reads_and_refusals(cluster, ask):
    cluster.token(1, "ci", by="bob@example")
    cluster.put(2, KEY, by="eve")
    cluster.change(3, "bob@example", "delete_prefix", prefix="tmp/", count=2)
    for key in ("tmp/b", "tmp/a"):
        cluster.change(3, "bob@example", "delete", key=key, step=0)
    for minute, node in enumerate(cluster.nodes, 4):
        node.access(minute, "bob@example", key="shop/")
        node.access(minute, "bob@example", prefix="shop/", **({"delimiter": "/"} if minute == 4 else {}))
        node.access(minute, "bob@example", prefix="web/", delimiter="/")
        node.access(
            minute, "bob@example", "refused", route=f"{'PUT' if minute == 4 else 'GET'} /kv/{{key}}", key="bank"
        )
        node.access(minute, "eve", key="other")
    cluster.nodes[0].access(9, "bob@example", "refused", route="GET /tokens")
    answer = ask(by="bob@example")
    changes = [("token_create", None), ("delete_prefix", None), ("delete", "tmp/b"), ("delete", "tmp/a")]
    assert column(answer["changes"], "action", "key") == changes
    reads = [("shop/", None, None), (None, "shop/", None), (None, "web/", "/")]
    assert column(answer["reads"], "key", "prefix", "delimiter") == reads
    assert set(column(answer["reads"], "first", "last")) == {(at(4), at(6))}
    refusals = [(None, ["GET /tokens"]), ("bank", ["GET /kv/{key}", "PUT /kv/{key}"])]
    assert column(answer["refusals"], "key", "routes") == refusals


def test_key_and_author_can_be_combined(lone, ask):
    lone.token(1, "bob")
    revision = lone.put(2, KEY)
    lone.put(3, KEY, by="bob")
    for name in ("ann", "bob"):
        lone.nodes[0].access(2, name, key=KEY, revision=revision)
    answer = ask(key=KEY, by="bob")
    assert column(answer["changes"], "by") == column(answer["tokens"], "token") == ["bob"]
    assert seen(answer) == {"bob": revision}


def test_without_a_question_it_lists_the_authors(cluster, ask):
    cluster.put(1, KEY, by="bob")
    cluster.nodes[0].access(2, "bob", key=KEY)
    cluster.nodes[1].access(3, "bob", "write", address="10.0.0.66")
    cluster.nodes[1].access(4, "(invalid)", "refused", route="GET /kv")
    assert column(ask()["authors"], "by", "addresses", "first", "last", "refused") == [
        ("(cluster)", [], at(0), at(0), False),
        ("(invalid)", ["10.0.0.7"], at(4), at(4), True),
        ("bob", ["10.0.0.66", "10.0.0.7"], at(1), at(3), False),
    ]


# The period


def test_a_read_counts_for_the_hour_after_it_and_a_token_for_its_whole_period(lone, ask):
    for name in ("ended", "lasting", "ending"):
        lone.token(1, name)
    lone.revoke(99, "ended")
    old, first, last, _ = (lone.put(minute, KEY) for minute in (99, 100, 199, 200))
    lone.revoke(201, "ending")
    lone.token(202, "later")
    for minute in (39, 41, 199, 200):
        lone.nodes[0].access(minute, f"at {minute}", key=KEY)
    lone.nodes[0].access(99, "old", key=KEY, revision=old)
    answer = ask(key=KEY, since=100, until=200)
    assert column(answer["changes"], "revision") == [first, last]
    assert seen(answer) == {"at 41": first, "at 199": last, "old": old}
    assert periods(answer) == [("ending", at(1), at(201)), ("lasting", at(1), None)]
    assert column(ask(since=100, until=200)["authors"], "by") == ["ann", "at 199", "at 41", "old"]


def test_the_period_takes_ages_and_local_times(lone, ask, cloudctl, archive):
    now = (time.time() * 1000 - MIDNIGHT_MS) / 60_000
    revisions = [lone.put(now - days * DAY, KEY) for days in (9, 3, 1)]
    assert column(ask(key=KEY, since="1w", until="2d")["changes"], "revision") == revisions[1:2]
    assert column(ask(key=KEY, since="99999w")["changes"], "revision") == revisions
    result = cloudctl("audit", str(archive), "--until", "2023-12-01", "--key", KEY)
    assert b"Changes: none" in result.out and "--until means 2023-12-01T00:00" in result.err


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (("--since", "42"), "not a revision"),
        (("--until", "soon"), "soon"),
        (("--since", "1h", "--until", "2h"), "before"),
    ],
)
def test_a_wrong_period_is_refused(lone, cloudctl, archive, options, words):
    result = cloudctl("audit", str(archive), *options)
    assert result.status in (1, 2) and words in result.err


# What an answer rests on


@pytest.mark.parametrize("gets_snapshot", [True, False])
def test_a_replaced_node_gets_a_second_row_and_keeps_its_reads(cluster, ask, gets_snapshot):
    cluster.put(1, KEY)
    node = cluster.nodes[1]
    node.access(2, "bob", key=KEY)
    changes = [json.loads(text) for text in node.file("changes").read_bytes().splitlines()[1:]]
    node.replace()
    node.access(9, "eve", "refused", route="GET /kv")
    if gets_snapshot:
        node.gap(10, 1, cluster.revision + 1)
    for line in () if gets_snapshot else changes:
        node.write("changes", line, now=at(10))
    cluster.put(11, KEY)
    answer = ask(key=KEY)
    lives = [("n1", at(0), at(11)), ("n2", at(0), at(2)), ("n2", at(9), at(11)), ("n3", at(0), at(11))]
    assert column(answer["nodes"], "node", "first", "last") == lives
    assert (list(seen(answer)), len(answer["changes"])) == (["bob"], 2)
    assert answer["missing"] == [f"n2 lacks reads between {at(2)} and {at(9)}."]


def test_changes_are_missing_only_if_no_node_has_them(cluster, ask):
    pieces, revisions = [], []
    for day in range(4):
        cluster.token(day * DAY + 1, f"day{day}")
        revisions.append(cluster.put(day * DAY + 2, KEY))
        pieces.append(cluster.rotate())
    for day, node in ((0, 0), (0, 1), (1, 1), (1, 2), (2, 0), (2, 2)):
        pieces[day][node].unlink()
    assert ask()["missing"] == [] and not has_note(ask(), "older tokens")
    pieces[1][0].unlink()
    (sentence,) = ask()["missing"]
    assert f"revisions {revisions[0] + 1} to {revisions[1]}, between {at(2)} and {at(2 * DAY + 1)}" in sentence
    assert ask(since=DAY, until=DAY + 9)["missing"] == [sentence]
    assert ask(until=2)["missing"] == []
    later = ask(key=KEY, since=2 * DAY + 2)
    assert later["missing"] == [] and has_note(later, "older tokens are unknown")


def test_the_oldest_changes_are_missed_and_a_rotated_token_has_no_beginning(lone, ask):
    created = lone.token(1, "bob")
    lone.rotate()[0].unlink()
    lone.token(9, "bob", action="token_rotate")
    answer = ask(key=KEY)
    assert answer["missing"] == [f"No node has the changes of the revisions 1 to {created}, before {at(9)}."]
    assert periods(answer) == [("bob", None, None)]


def test_a_piece_from_the_middle_of_one_revision_is_missed(lone, ask):
    revision = lone.put(1, "a")
    lone.rotate()
    lone.put(1, "b", step=0)
    lone.rotate()[0].unlink()
    lone.put(1, "c", step=0)
    lone.put(2, "d")
    assert f"the revision {revision}," in ask()["missing"][0]


def test_a_gap_in_all_nodes_is_missing_even_at_the_end(lone, ask):
    revision = lone.put(1, KEY)
    lone.nodes[0].gap(5, revision + 4, 50)
    assert f"revisions {revision + 4} to 50, between {at(1)} and {at(5)}" in ask()["missing"][0]
    assert ask(since=6)["missing"] == []


def test_reads_that_a_node_lacks_are_missing_in_their_period(cluster, ask):
    node = cluster.nodes[1]
    pieces = []
    for day in range(3):
        node.access(day * DAY + 5, "bob", key=KEY)
        pieces.append(node.rotate("access"))
    gap = {"time": at(4 * DAY), "by": "(node)", "action": "gap", "from": at(3 * DAY), "to": at(3 * DAY + 9)}
    node.write("access", gap)
    pieces[1].unlink()
    lost_piece = f"n2 lacks reads between {at(5)} and {at(2 * DAY + 5)}."
    assert ask()["missing"] == [lost_piece, f"n2 lacks reads between {gap['from']} and {gap['to']}."]
    assert ask(until=3 * DAY)["missing"] == [lost_piece]
    between = ask(since=2 * DAY + 6, until=3 * DAY)
    assert between["missing"] == [] and has_note(between, "hour before the period")


def test_a_node_without_a_file_of_accesses_lacks_all_reads(cluster, ask):
    cluster.nodes[2].file("access").unlink()
    assert "n3 lacks all reads" in ask()["missing"][0]


def test_a_member_without_files_is_named_while_it_was_a_member(cluster, ask, archive):
    cluster.change(10, "ann", "member_remove", member="n3")
    cluster.change(20, "ann", "member_add", member="n4")
    shutil.rmtree(archive / "n3")
    n3, n4 = (f"There are no files of the member {name}." for name in ("n3", "n4"))
    assert ask()["missing"] == [n3, n4]
    assert [ask(until=9)["missing"], ask(since=11, until=19)["missing"], ask(since=11)["missing"]] == [[n3], [], [n4]]


def test_a_recovery_ends_the_other_members_but_no_token(cluster, ask, archive):
    cluster.token(1, "bob")
    shutil.rmtree(archive / "n3")
    cluster.up = [survivor] = cluster.nodes[:1]
    survivor.cluster = "c1.recovered"
    survivor.restart()
    survivor.gap(10, cluster.revision + 1, 10**12)
    cluster.revision = 10**12
    cluster.revoke(20, "bob")
    answer = ask(key=KEY, since=11)
    assert (periods(answer), answer["missing"]) == ([("bob", at(1), at(20))], [])
    assert not has_note(answer, "several clusters")


def test_a_recovery_before_the_files_ends_no_member(archive, ask):
    cluster = ClusterFiles(archive, cluster="c1.recovered")
    cluster.put(9, KEY)
    shutil.rmtree(archive / "n3")
    assert ask(since=5)["missing"] == ["There are no files of the member n3."]


def test_a_copy_that_has_stopped_gets_a_note(cluster, ask):
    cluster.up.pop()
    cluster.put(DAY, KEY)
    assert ask()["notes"] == []
    cluster.put(2 * DAY, KEY)
    assert has_note(ask(), f"member n3 end at {at(0)}")


def test_a_clock_that_goes_back_neither_hides_nor_invents_a_hole(lone, ask):
    (node,) = lone.nodes
    pieces = []
    for minute in (10 * DAY, 5, 9):
        lone.put(minute, KEY)
        node.access(minute, "bob", key=KEY)
        pieces.append([*lone.rotate(), node.rotate("access")])
    answer = ask()
    assert (answer["missing"], answer["notes"], len(answer["nodes"])) == ([], [], 1)
    for piece in pieces[1]:
        piece.unlink()
    assert len(ask(since=4, until=6)["missing"]) == 2


# Images that were put back, and other clusters


def test_one_node_that_was_put_back_lacks_only_reads(cluster, ask):
    node = cluster.nodes[0]
    node.access(1, "bob", key=KEY)
    image = node.image()
    revision = cluster.put(2, KEY)
    node.access(3, "eve", key=KEY)
    node.put_back(image)
    node.rotate("access")
    node.write("changes", {"revision": revision, "time": at(2), "by": "ann", "action": "put", "key": KEY}, now=at(9))
    node.access(9, "joe", key=KEY)
    answer = ask(key=KEY)
    assert (list(seen(answer)), len(answer["changes"])) == (["bob", "eve", "joe"], 1)
    assert answer["missing"] == [f"n1 lacks reads between {at(3)} and {at(9)}."]
    assert has_note(answer, f"n1 was restored before {at(9)}") and not has_note(answer, "used twice")


@pytest.mark.parametrize("step", [1, 3, 50], ids=["between lines", "the same revision", "beyond the undone"])
def test_all_nodes_that_were_put_back_use_revisions_twice_and_undo_changes_of_tokens(cluster, ask, step):
    cluster.token(1, "revived")
    first = cluster.put(2, KEY)
    image = cluster.image()
    cluster.revoke(100, "revived")
    cluster.token(101, "vanished")
    undone = cluster.put(102, KEY)
    cluster.nodes[0].access(103, "before", key=KEY, revision=undone)
    cluster.put_back(image)
    cluster.nodes[0].access(300, "between", key=KEY, revision=first)
    last = cluster.put(400, KEY, step=step)
    cluster.nodes[0].access(401, "after", key=KEY, revision=last)
    answer = ask(key=KEY)
    assert column(answer["changes"], "revision") == [first, undone, last]
    assert seen(answer) == {"before": undone, "between": first, "after": last}
    assert has_note(answer, "used twice") and answer["missing"] == [f"n1 lacks reads between {at(103)} and {at(300)}."]
    assert periods(answer) == [("revived", at(1), at(100)), ("revived", at(102), None), ("vanished", at(101), at(400))]


def test_undone_changes_do_not_fill_a_hole_in_the_new_ones(lone, ask):
    image = lone.image()
    for minute in range(1, 9):
        lone.put(minute, KEY)
    lone.put_back(image)
    lone.put(20, KEY)
    lone.rotate()
    lost = lone.put(21, KEY)
    lone.rotate()[0].unlink()
    lone.put(22, KEY)
    (sentence,) = ask(since=20)["missing"]
    assert f"revisions {lost - 2} to {lost}" in sentence


def test_a_line_that_a_power_loss_took_from_one_file_is_no_second_history(cluster, ask):
    cluster.put(1, KEY)
    for node in cluster.nodes[1:]:
        node.restart()
    for minute in (2, 3):
        cluster.put(minute, KEY)
    file = cluster.nodes[0].file("changes")
    lines = file.read_bytes().splitlines(keepends=True)
    file.write_bytes(b"".join([*lines[:-3], lines[-1]]))
    answer = ask(key=KEY)
    assert len(answer["changes"]) == 3 and not has_note(answer, "used twice")


@pytest.mark.parametrize("takes_its_place", [True, False])
def test_several_clusters_keep_their_own_tokens(cluster, ask, archive, takes_its_place):
    cluster.token(1, "bob")
    old = cluster.put(2, KEY)
    for node in cluster.nodes:
        node.replace()
    new = ClusterFiles(archive if takes_its_place else archive / "staging", cluster="c2", minute=100)
    restored = new.change(101, "ann", "restore", count=1)
    new.token(102, "bob")
    new.revoke(103, "bob")
    answer = ask(key=KEY)
    assert column(answer["changes"], "revision") == [old, restored] and restored < old
    assert periods(answer) == [("bob", at(1), at(100) if takes_its_place else None), ("bob", at(102), at(103))]
    assert column(answer["tokens"][1:], "cluster") == ["c1", "c2"]
    assert has_note(answer, "several clusters: c1, c2")
    assert answer["missing"] == [f"{node} lacks reads between {at(0)} and {at(100)}." for node in ("n1", "n2", "n3")]


def test_a_rebuilt_cluster_goes_on_in_the_old_one_s_files(lone, ask):
    (node,) = lone.nodes
    last = lone.put(1, KEY)
    node.cluster, lone.revision = "c2", -2
    node.restart()
    lone.change(10, "(cluster)", "member_add", member="n1")
    assert lone.put(11, KEY) == last
    answer = ask(key=KEY)
    assert (column(answer["changes"], "time"), answer["missing"]) == ([at(1), at(11)], [])


# Damaged files


OTHER_ZONE = b'{"revision":13,"time":"2023-11-14T01:02:00.000+01:00","action":"put"}'


def damage(file, number, junk=b"\0\0\xff"):
    lines = file.read_bytes().split(b"\n")
    lines[number] = junk
    file.write_bytes(b"\n".join(lines))


@pytest.mark.parametrize(
    "junk", [b"\0\0\xff", b'{"revision":', b"[" * 5000, b'{"time":null,"action":"put"}', OTHER_ZONE], ids=len
)
def test_a_damaged_change_is_missing_only_if_no_other_node_has_it(cluster, ask, junk):
    for minute in (1, 2, 3):
        cluster.put(minute, KEY)
    cluster.put(9, "other")
    damage(cluster.nodes[0].file("changes"), -4, junk)
    answer = ask(key=KEY)
    assert (len(answer["changes"]), answer["missing"]) == (3, []) and has_note(answer, "has 1 damaged line")
    for node in cluster.nodes[1:]:
        damage(node.file("changes"), -4, junk)
    answer = ask(key=KEY)
    assert len(answer["changes"]) == 2 and "No node has the changes" in answer["missing"][0]
    assert ask(since=4)["missing"] == []


@pytest.mark.parametrize("number", [0, 1, 2, 3])
def test_a_damaged_read_is_missing_unless_another_copy_has_it(lone, ask, number):
    (node,) = lone.nodes
    for minute in (100, 200, 300):
        node.access(minute, f"at {minute}", key=KEY)
    piece = node.rotate("access")
    node.access(400, "at 400", key=KEY)
    whole = piece.read_bytes()
    damage(piece, number)
    answer = ask(key=KEY)
    assert len(answer["reads"]) == (3 if number else 4) and "n1 lacks reads" in answer["missing"][0]
    assert ask(since=100 * number, until=100 * number + 1)["missing"] and not ask(since=401)["missing"]
    (node.folder / "access.jsonl.1").write_bytes(whole)
    assert ask(key=KEY)["missing"] == []


def test_a_packed_file_that_is_cut_short_gives_its_first_lines(lone, ask):
    (node,) = lone.nodes
    for minute in range(50):
        node.access(minute, f"reader{minute}", key=KEY)
    packed = gzip.compress(node.file("access").read_bytes())
    node.file("access").write_bytes(packed[:-60])
    answer = ask(key=KEY)
    assert 0 < len(answer["reads"]) < 50 and "n1 lacks reads after" in answer["missing"][0]


@pytest.mark.parametrize("content", [b"\x28\xb5\x2f\xfd zstd", b"\x1f\x8b no gzip", bytes(100)], ids=len)
def test_a_file_without_any_whole_line_is_missing(lone, ask, archive, content):
    (archive / "n1/access.jsonl.2").write_bytes(content)
    assert "access.jsonl.2 is damaged" in ask(since=5)["missing"][0]


@pytest.mark.parametrize("suffix", ["sha256", "SHA512SUM", "md5.1799452800", "sig", "asc", "minisig", "gz.sha256"])
def test_a_checksum_or_a_signature_beside_a_file_is_ignored(lone, ask, archive, suffix):
    before = ask()
    (archive / f"n1/access.jsonl.{suffix}").write_text("0123abcd  access.jsonl\n")
    assert ask() == before


@pytest.mark.parametrize("suffix", ["gpg", "asc", "age", "zip", "shard"])
def test_an_encrypted_file_is_no_signature(lone, ask, archive, suffix):
    (archive / f"n1/access.jsonl.{suffix}").write_text("-----BEGIN PGP MESSAGE-----\n")
    assert "is damaged" in ask()["missing"][0]


def test_a_full_temporary_disk_is_an_error(lone, cloudctl, archive, monkeypatch):
    for minute in range(100):
        lone.put(minute, "k" * 200)
    monkeypatch.setattr(tables, "_SCHEMA", f"{tables._SCHEMA} PRAGMA max_page_count = 1;")
    result = cloudctl("audit", str(archive), "--by", "ann")
    assert result.status == 1 and "disk is full" in result.err and "TMPDIR" in result.err


# The files of 0.23


def test_the_recorded_files_of_0_23_give_their_answers(ask):
    """One node was restarted, and another was replaced after its copy."""
    answer = ask(OF_0_23, key="shop/password")
    assert column(answer["changes"], "action") == ["put", "put"]
    first, second = column(answer["changes"], "revision")
    assert seen(answer) == {"bob": first, "billing": second}
    assert [(name, end is None) for name, _, end in periods(answer)] == [("billing", True), ("bob", False)]
    assert column(answer["nodes"], "node") == ["node1", "node2", "node3", "node3"]
    (sentence,) = answer["missing"]
    assert sentence.startswith(f"node3 lacks reads between {answer['nodes'][2]['last']} and")
    assert ask(OF_0_23, since=answer["changes"][1]["time"])["missing"] == []
    assert has_note(answer, "Everybody could read")
    answer = ask(OF_0_23, by="bob")
    assert (column(answer["secrets"], "token"), answer["runs"]) == (["billing"], [])


# The files of 0.22


def test_the_recorded_files_of_0_22_give_their_answers(ask):
    answer = ask(OF_0_22, key="shop/password")
    assert column(answer["changes"], "revision", "action") == [
        (16, "put"),
        (23, "put"),
        (25, "delete"),
        (27, "restore"),
    ]
    assert seen(answer) == {"(admin)": 27, "bank": 27, "bob": 16}
    assert [(name, end is None) for name, _, end in periods(answer)] == [
        ("ann", True),
        ("bank", True),
        ("bob", False),
        ("job", False),
    ]
    assert column(answer["nodes"], "node") == ["node1", "node2", "node3"]
    assert has_note(answer, "0.22, which cannot show that a rotated file is missing") and answer["missing"] == []
    assert column(ask(OF_0_22, key="shop/café")["changes"], "action") == ["put", "delete", "restore"]
    assert column(ask(OF_0_22, by="bank")["refusals"], "key") == ["shop/password"]


def test_folders_of_0_22_that_name_no_member_are_counted(ask, archive):
    for number in (1, 2, 3):
        shutil.copytree(OF_0_22 / f"node{number}", archive / f"10.0.0.{number}")
    assert ask()["missing"] == []
    assert len(ask(archive / "10.0.0.1", archive / "10.0.0.2")["missing"]) == 3
    assert ask(OF_0_22 / "node1", OF_0_22 / "node2")["missing"] == ["There are no files of the member node3."]


def test_an_upgraded_node_goes_on_from_its_files_of_0_22(ask, archive):
    shutil.copytree(OF_0_22, archive)
    (archive / "node2").rename(archive / "10.0.0.2")
    node = NodeFiles(archive / "10.0.0.2", "node2", json.loads((archive / "node1/position").read_text())["cluster_id"])
    node.last = {stem: node.file(stem).read_bytes().splitlines()[-1] for stem in node.last}
    piece = node.rotate("access")
    line = {"time": "2027-01-09T12:00:00.000Z", "by": "ann", "key": "shop/password", "revision": 40}
    node.write("changes", line | {"action": "put"})
    node.write("access", line | {"action": "read"})
    answer = ask(key="shop/password")
    assert (seen(answer)["ann"], seen(answer)["bob"], answer["missing"]) == (40, 16, [])
    assert column(answer["nodes"], "node") == ["node1", "node2", "node3"] and not has_note(answer, "clusters")
    piece.unlink()
    assert "node2 lacks reads before" in ask()["missing"][0]


def test_pieces_of_0_22_count_as_adjacent_but_its_gaps_and_oldest_pieces_are_missed(archive, ask):
    old = ClusterFiles(archive, ["n1"], is_old=True)
    (oldest,) = old.rotate()
    old.put(1, KEY)
    old.rotate()
    old.put(2, KEY)
    assert ask()["missing"] == []
    old.nodes[0].gap(3, 10, 20)
    oldest.unlink()
    assert [sentence.split(",")[0][-8:] for sentence in ask()["missing"]] == ["s 1 to 3", "10 to 20"]


# The output


def test_the_answer_for_people_ends_with_what_it_rests_on(cluster, cloudctl, archive):
    cluster.put(1, KEY, note="two\nlines \x1b[2J")
    cluster.nodes[0].access(2, "bob", prefix="shop/")
    for style in ("plain", "table"):
        result = cloudctl("audit", str(archive), "--key", KEY, "-o", style)
        text = result.out.decode()
        assert result.status == 0 and "note: two\\nlines \\x1b[2J" in text and "complete" not in text.lower()
        assert text.index("bob") < text.index("seen earlier ones") < text.index("n3") < text.index("auth_reads")
        assert f"The record ends with each node's last line: n1 at {at(2)}, n2 at {at(1)}," in text
        assert "known to be missing" not in text and "Runs" not in text
    result = cloudctl("audit", str(archive / "n1"), str(archive / "n2"), "--by", "bob")
    assert result.status == 6 and b"shop/*" in result.out
    assert result.out.decode().splitlines()[-1] == "Missing: There are no files of the member n3."


@pytest.mark.medium
def test_lists_that_do_not_fit_into_memory_give_the_same_answer(cluster, ask, cloudctl, archive, monkeypatch):
    for minute in range(1, 20):
        cluster.token(minute, f"job{minute * 7 % 19}")
        revision = cluster.put(minute, KEY)
        for number, node in enumerate(cluster.nodes):
            node.access(minute, "ann", address=f"10.0.0.{number}", key=f"key{minute * 5 % 11}")
            node.access(minute, f"job{minute % 7}", key=KEY, revision=revision)

    def answers():
        return [ask(), ask(key=KEY), ask(by="ann"), cloudctl("audit", str(archive), "--by", "ann").out]

    expected = answers()
    monkeypatch.setattr("minicloud.audit.reading.tables.CACHE_KIB", 1)
    monkeypatch.setattr(audit_report, "BATCH_ROWS", 5)
    monkeypatch.setattr("minicloud.audit.reading.files.PIECE_BYTES", 300)
    assert answers() == expected
