"""Reads that were lost with a node's folder are missing, and a planned replacement is no alarm."""

import json
import shutil

import pytest

from minicloud.audit.format import checksum
from tests.support.audit_archives import DAY, KEY, ClusterFiles, NodeFiles, at, column, has_note


@pytest.fixture
def cluster(archive):
    return ClusterFiles(archive, has_ids=True)


@pytest.fixture
def node(cluster):
    """This node gets no further changes."""
    return cluster.up.pop()


def lacks(since, until):
    return [f"n3 lacks reads between {at(since)} and {at(until)}."]


def remove(cluster, minute):
    cluster.change(minute, "ann", "member_remove", member="n3", old_folder="c1-n3")


def replace(cluster, node, minute, *, clock=0, keeps_audit_folder=False, old_folder="c1-n3"):
    """The new folder starts a minute before the cluster takes it. Its clock may be wrong."""
    if not keeps_audit_folder:
        node.replace()
    node.run(minute - 1 + clock, folder=f"new-at-{minute}")
    ids = {"old_folder": old_folder} if old_folder else {}
    revision = cluster.change(minute, "(cluster)", "member_change", member="n3", new_folder=True, **ids)
    node.gap(minute + 0.1 + clock, (node.last["changes"] and revision) or 1, revision)


def recover(cluster, node, minute):
    other = cluster.up.pop()
    other.stop(minute - 1)
    (survivor,) = cluster.up
    survivor.cluster = "c1.recovered"
    survivor.run(minute)
    survivor.gap(minute, 10**12, 10**12)


ENDS = {"removal": lambda cluster, _, minute: remove(cluster, minute), "replacement": replace, "recovery": recover}


def lost(answer):
    return [sentence for sentence in answer["missing"] if "reads" in sentence]


@pytest.mark.parametrize("end", ENDS)
def test_reads_are_missing_from_the_last_line_until_the_end(cluster, node, ask, end):
    node.access(5, "bob", key=KEY)
    ENDS[end](cluster, node, 20)
    assert lost(ask()) == lost(ask(since=10, until=11)) == lacks(5, 20)
    assert lost(ask(until=5)) == lost(ask(since=21)) == []


@pytest.mark.parametrize("end", ENDS)
def test_after_a_stop_there_is_only_a_note(cluster, node, ask, end):
    node.stop(6)
    ENDS[end](cluster, node, 20)
    answer = ask()
    assert lost(answer) == [] and has_note(answer, f"n3 stopped at {at(6)}")
    assert "(node)" not in column(answer["authors"], "by") and not has_note(ask(since=21), "stopped")


def test_a_restart_takes_the_stop_back(cluster, node, ask):
    node.stop(6)
    node.run(7)
    replace(cluster, node, 20)
    assert ask()["missing"] == lacks(7, 20)


@pytest.mark.parametrize("end", ENDS)
def test_a_folder_that_went_back_to_0_23_lacks_its_reads_from_that_releases_last_line(cluster, node, ask, end):
    node.stop(2)
    node.fields = {}
    node.restart()
    node.access(5, "bob", key=KEY)
    ENDS[end](cluster, node, 20)
    assert lost(ask()) == lacks(5, 20)


def test_a_removed_folder_that_0_23_runs_again_lacks_nothing(cluster, node, ask):
    remove(cluster, 10)
    node.stop(11)
    node.fields = {}
    node.restart()
    node.access(15, "bob", key=KEY)
    assert ask()["missing"] == []


def test_an_audit_folder_that_outlives_its_data_folder_lacks_nothing(cluster, node, ask):
    node.access(5, "bob", key=KEY)
    replace(cluster, node, 20, keeps_audit_folder=True)
    answer = ask()
    assert (answer["missing"], answer["notes"]) == ([], [])


def test_a_folder_that_was_never_copied_lacks_its_reads_from_its_joining(cluster, node, ask):
    node.stop(6)
    cluster.change(10, "(cluster)", "member_change", member="n3", new_folder=True, old_folder="c1-n3")
    replace(cluster, node, 20, old_folder="never-copied")
    assert ask()["missing"] == lacks(10, 20)


def test_a_removal_ends_the_loss_before_a_later_folder_begins(cluster, node, ask):
    remove(cluster, 10)
    node.replace()
    node.run(500, folder="later")
    assert ask()["missing"] == lacks(0, 10)


def test_a_removed_node_that_runs_on_lacks_nothing(cluster, node, ask):
    remove(cluster, 10)
    node.stop(9.9)
    node.access(15, "bob", key=KEY)
    assert ask()["missing"] == []


def test_a_folder_that_is_added_again_lacks_nothing(cluster, node, ask):
    remove(cluster, 10)
    node.run(15)
    cluster.up.append(node)
    cluster.change(16, "ann", "member_add", member="n3")
    assert ask()["missing"] == []


@pytest.mark.parametrize("end", ENDS)
def test_a_clock_that_was_ahead_does_not_hide_the_loss(cluster, node, ask, end):
    node.stop(DAY)
    node.run(DAY + 1)
    ENDS[end](cluster, node, 20)
    assert lost(ask(since=10, until=11)) == lacks(0, 20)


@pytest.mark.parametrize("is_stopped", [True, False])
def test_a_successor_whose_clock_is_behind_is_matched_by_its_id(cluster, node, ask, is_stopped):
    node.stop(5) if is_stopped else node.access(5, "bob", key=KEY)
    replace(cluster, node, 20, clock=-100)
    answer = ask()
    assert answer["missing"] == ([] if is_stopped else lacks(5, 20))
    assert column(answer["nodes"], "first")[2:] == [at(0), at(-81)]


@pytest.mark.parametrize("last_read", [5, None])
def test_older_lines_are_matched_by_their_times(archive, ask, last_read):
    cluster = ClusterFiles(archive)
    node = cluster.up.pop()
    if last_read:
        node.access(last_read, "bob", key=KEY)
    replace(cluster, node, 20, old_folder=None)
    assert ask()["missing"] == lacks(last_read or 0, 20)


@pytest.mark.parametrize("is_stopped", [True, False])
@pytest.mark.parametrize("is_image", [True, False])
def test_a_folder_ends_by_a_start_that_begins_anew_or_was_put_back(cluster, ask, is_image, is_stopped):
    node = cluster.nodes[2]
    node.stop(1)
    image = node.image()
    node.run(2)
    node.stop(5) if is_stopped else node.access(5, "bob", key=KEY)
    node.put_back(image) if is_image else node.replace()
    node.run(20)
    assert ask()["missing"] == ([] if is_stopped else lacks(5, 20))


def test_an_upgrade_and_a_clock_that_goes_back_are_no_alarm(archive, ask):
    lone = ClusterFiles(archive, ["n1"], minute=DAY)
    (node,) = lone.nodes
    for minute in (DAY + 1, 5, 9):
        node.run(minute)
        lone.put(minute, KEY)
        node.access(minute, "bob", key=KEY)
    answer = ask()
    assert (answer["missing"], answer["notes"], column(answer["nodes"], "last")) == ([], [], [at(9)])


def test_two_clusters_may_use_the_same_names_at_the_same_time(cluster, ask, archive):
    staging = ClusterFiles(archive / "staging", cluster="c2", minute=100, has_ids=True)
    staging.put(101, KEY)
    cluster.put(200, KEY)
    answer = ask()
    assert answer["missing"] == [] and column(answer["nodes"], "last") == [at(200), at(101)] * 3


def test_a_time_far_ahead_neither_hides_a_stale_copy_nor_blames_the_others(cluster, ask):
    node = cluster.nodes[2]
    node.run(365 * DAY)
    node.start("changes", at(365 * DAY))
    cluster.put(1, KEY)
    cluster.up.pop()
    cluster.put(3 * DAY, KEY)
    assert ask()["notes"] == [f"The files of the member n3 end at {at(1)}, over a day before those of others."]


def test_an_emptied_file_lacks_all_reads(cluster, node, ask):
    node.file("access").write_bytes(b"")
    assert "n3 lacks all reads" in ask()["missing"][0]


def test_an_emptied_file_of_a_later_folder_is_missing(cluster, node, ask):
    node.stop(5)
    replace(cluster, node, 20)
    node.file("access").write_bytes(b"")
    assert ask()["missing"] == [f"n3 lacks reads after {at(20.1)}."]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_newest_piece_is_missed_by_its_checksum(cluster, node, ask, archive, encoding):
    node.rotate("access")
    node.access(DAY, "bob", key=KEY)
    (node.folder / "last-access").write_text(json.dumps({"checksum": checksum(node.last["access"])}) + "\n", encoding)
    shutil.copy(node.file("access"), archive / "whole")
    node.file("access").write_bytes(node.file("access").read_bytes().splitlines(keepends=True)[0])
    assert ask()["missing"] == []  # The file was copied a moment before the checksum.
    (archive / "whole").replace(node.file("access"))
    piece = node.rotate("access")
    assert ask()["missing"] == []
    piece.unlink()
    assert ask()["missing"] == [f"n3 lacks reads after {at(0)}."]
    node.file("access").unlink()
    assert ask()["missing"] == [f"n3 lacks reads after {at(0)}."]


def test_a_restore_is_noticed_without_the_file_in_which_the_history_forks(node, ask):
    node.access(6, "bob", key=KEY)
    image = node.image()
    node.access(10, "bob", key=KEY)
    fork = node.rotate("access")
    node.access(20, "bob", key=KEY)
    fork.unlink()
    node.put_back(image)
    node.run(200)
    assert ask()["missing"] == lacks(6, 20) + lacks(20, 200)


def test_a_planned_restore_of_a_running_nodes_image_is_no_alarm(node, ask):
    node.access(1, "bob", key=KEY)
    image = node.image()
    node.stop(5)
    node.put_back(image)
    node.run(20)
    assert ask()["missing"] == []


def test_a_removal_that_a_restore_has_undone_does_not_end_the_loss(cluster, node, ask):
    image = node.image()
    node.access(5, "bob", key=KEY)
    remove(cluster, 10)
    node.fields["folder"] = "another"
    node.put_back(image)
    node.run(20)
    assert ask()["missing"] == lacks(5, 20)


def test_a_successor_lacks_the_reads_from_before_its_first_line(cluster, node, ask):
    cluster.change(10, "(cluster)", "member_change", member="n3", new_folder=True, old_folder="c1-n3")
    node.replace()
    node.run(50, folder="successor")
    assert ask()["missing"] == lacks(0, 50)


def test_a_short_loss_within_a_long_one_does_not_shorten_it(node, ask):
    for first, last in ((1, 100), (10, 20), (90, 120)):
        node.write("access", {"time": at(200), "by": "(node)", "action": "gap", "from": at(first), "to": at(last)})
    assert ask()["missing"] == lacks(1, 120)


def test_a_damaged_read_may_be_older_than_its_start(node, ask):
    node.access(5, "bob", key=KEY)
    node.run(10)
    with node.file("access").open("ab") as file:
        file.write(b"damaged\n")
    assert ask()["missing"] == [f"n3 lacks reads after {at(5)}."]


def test_a_directory_with_nothing_but_a_checksum_lacks_all_reads(archive, ask):
    node = NodeFiles(archive / "n1", "n1")
    (node.folder / "last-access").write_text('{"checksum":"0123abcd"}\n')
    assert "n1 lacks all reads" in ask()["missing"][0]


@pytest.mark.parametrize("number", [0, 1])
def test_a_damaged_backup_of_a_file_that_has_grown_since_is_no_alarm(node, ask, number):
    for minute in (5, 6):
        node.access(minute, "bob", key=KEY)
    lines = node.file("access").read_bytes().splitlines(keepends=True)
    lines[number] = b"damaged\n"
    (node.folder / "access.jsonl.1").write_bytes(b"".join(lines))
    node.access(7, "bob", key=KEY)
    assert ask()["missing"] == []


def test_a_stop_excuses_no_missing_file_after_it(node, ask):
    node.stop(5)
    node.rotate("access")
    node.run(6)
    node.rotate("access").unlink()
    node.run(20)
    assert ask()["missing"] == lacks(5, 20)


def test_a_stop_excuses_no_damaged_line_after_it(node, ask):
    node.stop(5)
    with node.file("access").open("ab") as file:
        file.write(b"damaged\n")
    node.replace()
    node.run(20)
    assert ask()["missing"] == lacks(5, 20)


def test_a_loss_lasts_until_the_replacement_even_if_the_successor_was_restored(cluster, node, ask):
    image = node.image()
    node.access(5, "bob", key=KEY)
    node.put_back(image)
    node.run(19, folder="successor")
    cluster.change(20, "(cluster)", "member_change", member="n3", new_folder=True, old_folder="c1-n3")
    assert ask()["missing"] == lacks(5, 20)


def test_another_directory_can_lie_between_an_image_and_its_restore(node, ask):
    image = node.image()
    node.replace()
    node.run(10)
    node.access(15, "bob", key=KEY)
    node.put_back(image)
    node.run(20)
    assert ask()["missing"] == lacks(0, 10) + lacks(15, 20)


def test_a_replaced_directory_that_has_run_after_a_stop_lacks_reads_despite_its_clock(cluster, node, ask):
    node.stop(DAY)
    node.access(DAY + 1, "bob", key=KEY)
    replace(cluster, node, 20)
    assert ask(since=10, until=11)["missing"]


def test_a_gap_whose_clock_went_back_is_missing(node, ask):
    node.write("access", {"time": at(5), "by": "(node)", "action": "gap", "from": at(50), "to": at(5)})
    assert ask(since=10, until=11)["missing"] == lacks(5, 50)


def test_a_recovery_ends_the_newest_directory_of_a_node(cluster, node, ask):
    node.stop(2)
    replace(cluster, node, 10)
    node.access(15, "bob", key=KEY)
    recover(cluster, node, 20)
    assert lost(ask()) == lacks(15, 20)


def test_a_clock_that_was_ahead_gives_the_time_since_the_last_start_that_can_be_right(cluster, node, ask):
    node.run(5)
    node.run(DAY)
    replace(cluster, node, 20)
    node.access(DAY + 9, "bob", key=KEY)
    assert ask()["missing"] == lacks(5, 20)


def test_a_stop_after_the_removal_gives_a_note(cluster, node, ask):
    node.write("changes", {"revision": 99, "time": at(11), "by": "ann", "action": "put", "key": KEY})
    remove(cluster, 10)
    node.stop(11)
    assert has_note(ask(), f"n3 stopped at {at(11)}")


def test_the_lines_of_an_older_directory_of_0_23_do_not_count_for_the_next_one(archive, ask):
    cluster = ClusterFiles(archive)
    cluster.up.pop().stop(5)
    for minute in (10, 20):
        cluster.change(minute, "(cluster)", "member_change", member="n3", new_folder=True)
    assert ask()["missing"] == lacks(10, 20)


def test_a_stop_of_an_earlier_membership_does_not_explain_a_later_time(cluster, node, ask):
    remove(cluster, 2)
    node.stop(3)
    cluster.change(5, "ann", "member_add", member="n3")
    node.access(DAY, "bob", key=KEY)
    remove(cluster, 20)
    assert ask(since=10, until=11)["missing"]


def test_an_emptied_file_stays_missing_although_the_next_clock_is_behind(cluster, node, ask):
    node.stop(5)
    replace(cluster, node, 20)
    node.stop(25)
    node.file("access").write_bytes(b"")
    node.replace()
    node.run(10, folder="third")
    node.gap(11, 1, cluster.revision)
    assert ask(since=22, until=23)["missing"]
