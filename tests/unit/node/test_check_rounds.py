"""Which of the leader's checks may run in one turn."""

from minicloud.node.writes.preconditions import CheckRound, LeaderPrecondition

ONE_KEY = LeaderPrecondition(lambda: None, read_keys=["a"], written_keys=["b"])
ALL_KEYS = LeaderPrecondition(lambda: None, read_keys=(), written_keys=(), covers_all_keys=True)


def admitted(*checks: LeaderPrecondition) -> list[bool]:
    check_round = CheckRound()
    return [check_round.admit(check) for check in checks]


def test_a_check_of_all_keys_shares_its_round_with_no_other() -> None:
    assert admitted(ONE_KEY, ONE_KEY) == [True, True]
    assert admitted(ONE_KEY, ALL_KEYS) == admitted(ALL_KEYS, ONE_KEY) == [True, False]
