"""Which differences between outputs are ignored."""

import pytest

from tests.shipped.guides.output import beginning, matches, plain

STATUS = """\
node   state     term  commit  last contact  uptime  http
node1  Leader    4  10  0 ms   6s  127.0.0.1:9001
node2  Follower  4  10  60 ms  5s  127.0.0.1:9002
"""


@pytest.mark.parametrize(
    "output",
    [
        STATUS.replace("\n", "\r\n"),
        STATUS.replace("Leader  ", "Follower", 1).replace("Follower  4  10  60", "Leader    5  11  7", 1),
        STATUS.replace(" 6s ", " 1m 6s "),
        STATUS.replace("Leader", "\x1b[1;32mLeader\x1b[0m"),
    ],
    ids=["a terminal's newlines", "the other node leads", "a slow machine", "colours"],
)
def test_differences_of_time_and_chance_are_ignored(output: str) -> None:
    assert matches(STATUS, output)


@pytest.mark.parametrize(
    "output",
    [
        STATUS.replace("Follower", "Learner"),
        STATUS.replace("Follower", "Leader"),
        STATUS.replace("9002", "9003"),
        STATUS.replace("node2", "node3"),
        STATUS.partition("node2")[0],
        f"{STATUS}Traceback (most recent call last):\n",
    ],
    ids=["a learner", "two leaders", "another address", "another node", "a missing row", "an extra line"],
)
def test_all_other_differences_count(output: str) -> None:
    assert not matches(STATUS, output)


def test_statuses_and_the_number_of_voters_must_be_equal() -> None:
    assert matches('{"status":401,"revision":7}', '{"status":401,"revision":12}')
    assert not matches('{"status":401}', '{"status":404}')
    assert not matches("status 4", "status 0")
    assert not matches("Voters: 3. Failure tolerance: 1.", "Voters: 2. Failure tolerance: 1.")


@pytest.mark.parametrize(
    "text",
    [
        '{"key":"visits","value":2,"revision":#}',
        '{"create_revision":#,"expires_in":"#.5s"}',
        "greeting: created, revision #",
        "Its log ends in term #, at revision #.",
        'ETag: "#"',
        "key  revision  version  bytes\ncity  #  1  4",
        "node  match  last contact\nnode1  #  # ms",
        "load  requests  errors  per second  p50 ms\nput  #  0  #  #.25",
        "# keys saved",
    ],
)
def test_revisions_terms_times_rates_and_the_size_of_the_store_may_differ(text: str) -> None:
    assert matches(text.replace("#", "9"), text.replace("#", "10"))


@pytest.mark.parametrize(
    "text",
    [
        '{"key":"visits","value":#,"revision":13}',
        '{"deleted":#,"revision":20}',
        '{"written":#,"revision":21}',
        '{"count":#,"revision":19}',
        '{"revision":19,"version":#}',
        "1\n#",
        "1234567#",
        "paint/: # keys deleted, revision 38",
        "# keys written",
        "key  revision  version  bytes\ncity  25  1  #",
        "load  requests  errors\nput  45  #",
        "Voters: 3. Failure tolerance: #.",
    ],
)
def test_values_and_counts_must_be_equal(text: str) -> None:
    assert matches(text.replace("#", "2"), text.replace("#", "2"))
    assert not matches(text.replace("#", "2"), text.replace("#", "3"))


def test_an_ellipsis_stands_for_the_rest_of_a_line_or_for_whole_lines() -> None:
    assert matches('{"id":"…"}', '{"id":"0ab1"}')
    assert matches("first\n…\nlast", "first\nsecond\nthird\nlast")
    assert not matches('{"id":"…"}', '{"id":"0ab1"}\nmore')
    assert not matches("first\n…\nlast", "first\nsecond\n")


def test_only_the_beginning_of_an_endless_output_counts() -> None:
    assert beginning("one\ntwo\n", "one\ntwo\nthree\n") == "one\ntwo\n"
    assert beginning("one\ntwo\n", "one\n") is None
    assert beginning("one\ntwo\n", "one\nthree\ntwo\n") is None


def test_heartbeats_are_ignored() -> None:
    assert matches("id: 7\n\nevent: put\n", "id: 7\r\n\r\n: heartbeat\r\nid: 7\r\n\r\nevent: put\r\n")


def test_finished_progress_bars_are_ignored() -> None:
    assert plain("50 %\r\n\x1b[?25h\r\x1b[1A\x1b[2Kdone\r\n") == "done\n"
    assert plain("10 %\r\x1b[2K100 %\r\ndone\r\r\n") == "100 %\ndone\n"
