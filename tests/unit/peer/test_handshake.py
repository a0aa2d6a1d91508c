"""The handshake as two state machines, without a transport or a clock."""

import hmac
from itertools import count

import msgspec
import pytest
from msgspec.structs import replace

from minicloud.peer.handshake import (
    AcceptorHandshake,
    Cause,
    Complete,
    DiallerHandshake,
    Failed,
    RejectionReason,
    Reply,
)
from minicloud.peer.identity import LocalPeer, RemotePeer
from minicloud.peer.proofs import ACCEPTOR, DIALLER, Keyring, is_proof, prove
from minicloud.wire.handshake import (
    FIRST_FORMAT,
    FORMAT,
    OLDEST_PEER_FORMAT,
    PROTOCOL_VERSION,
    Challenge,
    Hello,
    Introduction,
    Proof,
    Rejection,
    Welcome,
)

SECRET = b"shared"
_nonces = count(1)


def nonce():
    return f"{next(_nonces):032x}"


def local(node_id, cluster_id="c1", instance_id="", index=3, **how):
    return LocalPeer(node_id, instance_id or f"{node_id}-disk", lambda: cluster_id, lambda: index, **how)


def remote(node_id, cluster_id="c1", index=0):
    return RemotePeer(node_id, f"{node_id}-disk", cluster_id, index, FORMAT)


def ring(secret):
    return secret if isinstance(secret, Keyring) else Keyring(secret)


def dialler(node_id="n1", to_id="n2", secret=SECRET, instance_id="", names=None, **how):
    return DiallerHandshake(local(node_id, **how), ring(secret), to_id, instance_id, nonce(), lambda: names)


def acceptor(node_id="n2", secret=SECRET, names=None, admit=lambda remote: None, **how):
    return AcceptorHandshake(local(node_id, **how), ring(secret), nonce(), lambda: names, admit)


def shake(one, other):
    """Run a handshake. Return the last step of each side, and all lines."""
    line, turn, lines, steps = one.hello, other, [], {}
    while line is not None:
        lines.append(line)
        steps[turn] = turn.receive(line)
        line = steps[turn].line
        turn = one if turn is other else other
    return steps.get(one), steps[other], lines


def test_both_sides_learn_the_others_identity():
    ours, theirs, lines = shake(dialler(), acceptor())
    assert ours == Complete(remote("n2"), None)
    assert theirs == Complete(remote("n1", index=3), Welcome())
    assert [type(line) for line in lines] == [Hello, Challenge, Proof, Welcome]


class Introducing:
    def __init__(self, process_id):
        self.introduction = Introduction(process_id, ("a:1", "a:2"), (3, 7, 5))

    def introduce(self, node_id, instance_id):
        return self.introduction

    def check(self, remote):
        return ""


def test_both_sides_learn_the_others_process():
    ours, theirs, _ = shake(dialler(clone_detector=Introducing("one")), acceptor(clone_detector=Introducing("other")))
    assert (ours.remote.process_id, theirs.remote.process_id) == ("other", "one")


@pytest.mark.parametrize("change", [{"process_id": "x"}, {"addresses": None}, {"acknowledged": (3, 8, 5)}])
def test_the_proofs_cover_the_introduction(change):
    one, other = dialler(clone_detector=Introducing("one")), acceptor(clone_detector=Introducing("other"))
    challenge = other.receive(replace(one.hello, introduction=replace(one.hello.introduction, **change))).line
    assert one.receive(challenge).cause is Cause.WRONG_SECRET


def test_both_sides_learn_the_others_format():
    ours, theirs, _ = shake(dialler(format=FORMAT + 2), acceptor(format=FORMAT + 1))
    assert (ours.remote.format, theirs.remote.format) == (FORMAT + 1, FORMAT + 2)


@pytest.mark.parametrize("is_dialler_old", [True, False])
def test_a_claim_arrives_although_one_side_lacks_the_format_of_the_others_cluster(is_dialler_old):
    old, new = {"format": FORMAT - 1}, {"cluster_format": lambda: FORMAT}
    claimants = []

    def admit(peer):
        claimants.append(peer.cluster_id)
        return RejectionReason(Cause.WRONG_CLUSTER, "another cluster")

    ours, _, _ = shake(
        dialler(instance_id="lost-disk", **(old if is_dialler_old else new)),
        acceptor(cluster_id="c2", admit=admit, **(new if is_dialler_old else old)),
    )
    assert claimants == ["c1"]
    assert ours.remote.cluster_id == "c2"


def test_both_sides_learn_the_others_store_limit():
    ours, theirs, _ = shake(dialler(max_store_bytes=5000), acceptor(max_store_bytes=7000))
    assert (ours.remote.max_store_bytes, theirs.remote.max_store_bytes) == (7000, 5000)


@pytest.mark.parametrize("old_format", [FIRST_FORMAT, OLDEST_PEER_FORMAT - 1])
def test_a_peer_that_is_too_old_is_refused_with_the_way_out_whatever_its_proof(old_format):
    as_acceptor = acceptor().receive(dialler(format=old_format).hello)
    as_dialler = dialler().receive(Challenge("c1", "n2-disk", nonce(), "0" * 64, format=old_format))
    for failed in (as_acceptor, as_dialler):
        assert (failed.cause, failed.line.code) == (Cause.TOO_OLD, "too_old")
        assert failed.line.detail == failed.detail
        assert failed.detail.endswith("stop all nodes, upgrade them, and start them again")


def test_without_a_secret_on_both_sides_there_are_no_proofs():
    ours, theirs, lines = shake(dialler(secret=b""), acceptor(secret=b""))
    assert isinstance(ours, Complete) and isinstance(theirs, Complete)
    assert lines[1].proof == lines[2].proof == ""


@pytest.mark.parametrize(("ours", "theirs"), [(b"a", b"b"), (b"", b"b"), (b"a", b"")])
def test_the_dialler_rejects_an_acceptor_with_another_secret(ours, theirs):
    mine, other, lines = shake(dialler(secret=ours), acceptor(secret=theirs))
    assert mine.cause is Cause.WRONG_SECRET and mine.remote is None
    assert other.cause is Cause.REJECTED and other.their_rejection.code == "wrong_secret"
    told = "different secrets" if ours and theirs else "only one of the two nodes has a cluster_secret"
    assert told in mine.detail and told in other.detail, "both sides get the reason"
    assert [type(line) for line in lines] == [Hello, Challenge, Rejection], "the dialler sends no proof to a stranger"


@pytest.mark.parametrize("proof", ["", "0" * 64])
def test_the_acceptor_rejects_a_dialler_without_the_secret(proof):
    asked = []
    theirs = acceptor(admit=asked.append)
    theirs.receive(dialler().hello)
    step = theirs.receive(Proof(proof))
    assert step.cause is Cause.WRONG_SECRET and step.line.code == "wrong_secret" and step.remote is None
    assert asked == []


def test_a_recorded_dialler_cannot_be_replayed():
    _, _, (hello, _, proof, _) = shake(dialler(), acceptor())
    again = acceptor()
    assert isinstance(again.receive(hello), Reply)
    assert again.receive(proof).cause is Cause.WRONG_SECRET


def test_a_recorded_acceptor_cannot_be_replayed():
    _, _, (_, challenge, _, _) = shake(dialler(), acceptor())
    assert dialler().receive(challenge).cause is Cause.WRONG_SECRET


def test_an_acceptors_proof_cannot_be_sent_back_to_it():
    theirs = acceptor()
    challenge = theirs.receive(dialler().hello).line
    assert theirs.receive(Proof(challenge.proof)).cause is Cause.WRONG_SECRET


def test_a_diallers_hello_cannot_be_sent_back_to_it():
    step = acceptor("n1").receive(dialler("n1", "n2").hello)
    assert step.cause is Cause.WRONG_NODE


def test_a_challenge_is_valid_only_for_its_dialler():
    """Otherwise a man in the middle could pass n1's challenge to n3."""
    n1, n3 = dialler("n1"), dialler("n3")
    challenge = acceptor("n2").receive(n1.hello).line
    assert n3.receive(challenge).cause is Cause.WRONG_SECRET


def test_a_proof_covers_every_field_of_the_handshake():
    hello = Hello(PROTOCOL_VERSION, "c1", "n1", "n2", "i1", nonce(), 3, FORMAT)
    challenge = Challenge("c1", "i2", nonce(), "", FORMAT)
    proof = prove(SECRET, DIALLER, hello, challenge)
    assert is_proof(proof, SECRET, DIALLER, hello, challenge)
    assert not is_proof(proof, SECRET, ACCEPTOR, hello, challenge)
    assert not is_proof(proof, b"another", DIALLER, hello, challenge)
    for field, value in (
        ("version", 2),
        ("cluster_id", "c2"),
        ("from_id", "n3"),
        ("to_id", "n3"),
        ("instance_id", "i3"),
        ("nonce", nonce()),
        ("configuration_index", 4),
        ("format", FORMAT + 1),
    ):
        assert not is_proof(proof, SECRET, DIALLER, msgspec.structs.replace(hello, **{field: value}), challenge), field
    for field, value in (("cluster_id", ""), ("instance_id", "i3"), ("nonce", nonce()), ("format", FORMAT + 1)):
        other = msgspec.structs.replace(challenge, **{field: value})
        assert not is_proof(proof, SECRET, DIALLER, hello, other), field


def test_a_proof_depends_on_where_each_field_ends():
    one, other = nonce(), nonce()
    challenge = Challenge("c1", "i2", other, "")
    assert prove(SECRET, DIALLER, Hello(1, "c1", "n1", "n2", "i1", one), challenge) != prove(
        SECRET, DIALLER, Hello(1, "c1", "n1n", "2", "i1", one), challenge
    )


def test_a_proof_is_hmac_sha256_and_compared_in_constant_time(monkeypatch):
    compared = []
    monkeypatch.setattr(hmac, "compare_digest", lambda a, b: compared.append((a, b)) or a == b)
    assert isinstance(shake(dialler(), acceptor())[0], Complete)
    assert len(compared) == 2
    assert all(isinstance(side, bytes) and len(side) == 64 for pair in compared for side in pair)


def test_a_peer_of_another_cluster_is_rejected():
    ours, theirs, lines = shake(dialler(cluster_id="c1"), acceptor(cluster_id="c2"))
    assert theirs.cause is Cause.WRONG_CLUSTER and "c2" in theirs.detail
    assert ours.cause is Cause.REJECTED and ours.their_rejection.code == "wrong_cluster"
    assert [type(line) for line in lines] == [Hello, Rejection]


def test_the_dialler_rejects_a_challenge_of_another_cluster():
    ours = dialler()
    unproved = Challenge("c2", "n2-disk", nonce(), "")
    proof = prove(SECRET, ACCEPTOR, ours.hello, unproved)
    assert ours.receive(msgspec.structs.replace(unproved, proof=proof)).cause is Cause.WRONG_CLUSTER


def test_a_dialler_without_a_cluster_is_rejected():
    ours, theirs, _ = shake(dialler(cluster_id=""), acceptor())
    assert theirs.cause is Cause.WRONG_CLUSTER
    assert ours.their_rejection.code == "wrong_cluster"


def test_an_acceptor_without_a_cluster_accepts_the_diallers():
    asked = []
    ours, _, _ = shake(dialler(), acceptor(cluster_id="", admit=asked.append))
    assert ours == Complete(remote("n2", ""), None)
    assert asked == [remote("n1", index=3)]


def test_the_dialler_rejects_another_instance_and_reports_it():
    ours, theirs, _ = shake(dialler(instance_id="old-disk"), acceptor())
    assert ours.cause is Cause.WRONG_INSTANCE
    assert ours.remote == remote("n2")
    assert theirs.their_rejection.code == "wrong_instance"


def test_the_dialler_accepts_the_instance_that_it_expects():
    assert isinstance(shake(dialler(instance_id="n2-disk"), acceptor())[0], Complete)


def test_a_rejected_dialler_gets_the_reason_from_an_authenticated_acceptor():
    reason = RejectionReason(Cause.NOT_MEMBER, "no member", 12)
    ours, theirs, _ = shake(dialler(), acceptor(admit=lambda remote: reason))
    assert theirs.cause is Cause.NOT_MEMBER and theirs.remote.node_id == "n1"
    assert ours.their_rejection == Rejection("not_member", "no member", 12)
    assert ours.remote == remote("n2")


def test_a_rejection_before_the_acceptors_proof_is_anonymous():
    step = dialler().receive(Rejection("not_member", "", 99))
    assert step.cause is Cause.REJECTED and step.remote is None
    assert acceptor().receive(Rejection("whatever")).remote is None


def test_the_wrong_node_and_the_wrong_version_are_rejected():
    assert acceptor("n3").receive(dialler(to_id="n2").hello).cause is Cause.WRONG_NODE
    assert acceptor("n2").receive(dialler("n2", "n2").hello).cause is Cause.WRONG_NODE
    newer = msgspec.structs.replace(dialler().hello, version=PROTOCOL_VERSION + 1)
    assert acceptor().receive(newer).line.code == "version"


def test_a_certificate_must_name_the_node_on_both_sides():
    both = {"names": frozenset({"n1", "n2", "localhost"})}
    assert isinstance(shake(dialler(**both), acceptor(**both))[0], Complete)
    assert shake(dialler(), acceptor(names=frozenset({"n3"})))[1].cause is Cause.WRONG_CERTIFICATE
    assert shake(dialler(names=frozenset()), acceptor())[0].cause is Cause.WRONG_CERTIFICATE


ALL_LINES = [
    Hello(PROTOCOL_VERSION, "c1", "n1", "n2", "n1-disk", "0" * 32),
    Challenge("c1", "n2-disk", "0" * 32, "0" * 64),
    Proof("0" * 64),
    Welcome(),
]


@pytest.mark.parametrize("line", ALL_LINES, ids=lambda line: type(line).__name__)
def test_a_line_out_of_order_ends_the_handshake(line):
    waits_for_challenge = dialler()
    waits_for_welcome = dialler()
    waits_for_hello = acceptor()
    waits_for_proof = acceptor()
    waits_for_welcome.receive(waits_for_proof.receive(waits_for_welcome.hello).line)
    for machine, expected in (
        (waits_for_challenge, Challenge),
        (waits_for_welcome, Welcome),
        (waits_for_hello, Hello),
        (waits_for_proof, Proof),
    ):
        if not isinstance(line, expected):
            step = machine.receive(line)
            assert isinstance(step, Failed) and step.cause is Cause.BAD_LINE and step.line is None, expected


@pytest.mark.parametrize(
    ("ours", "theirs"), [("a", "ab"), ("a", "ba"), ("ab", "ba"), ("ab", "bc"), ("abcdefgh", "ijklmnoh")]
)
def test_one_secret_in_common_is_enough(ours, theirs):
    for one, other in ((ours, theirs), (theirs, ours)):
        steps = shake(dialler(secret=Keyring(*map(str.encode, one))), acceptor(secret=Keyring(*map(str.encode, other))))
        assert [type(step) for step in steps[:2]] == [Complete, Complete]


def test_lists_without_a_secret_in_common_do_not_link():
    ours, _, _ = shake(dialler(secret=Keyring(b"a", b"b")), acceptor(secret=Keyring(b"c", b"d")))
    assert ours.cause is Cause.WRONG_SECRET


def test_a_dialler_cannot_send_the_acceptors_other_proofs_back():
    other = acceptor(secret=Keyring(b"a", b"b"))
    challenge = other.receive(dialler().hello).line
    assert other.receive(Proof(challenge.proof, challenge.other_proofs)).cause is Cause.WRONG_SECRET
