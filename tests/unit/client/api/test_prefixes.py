"""What the client sends, so that no node takes a prefix or a rule for more than was meant."""

from urllib.parse import parse_qs, urlsplit

import pytest

from tests.support.scripted_servers import document

SERVER = "127.0.0.1:9001"


@pytest.fixture
def sent(network):
    """Returns the parameters of the last request that a call sends."""
    answer = {"changed": True, "deleted": 0, "revision": 1, "written": 0, "changes": []}
    network.serve(SERVER, always=document(answer))

    def sent(call):
        network.result(call(network.client(SERVER)))
        return {name: value for name, (value,) in parse_qs(urlsplit(network.seen[-1].uri).query, True).items()}

    return sent


def test_the_flags_that_widen_a_request_are_sent_only_if_they_are_given(sent):
    assert "raw_prefix" not in sent(lambda kv: kv.delete_prefix("shop"))
    assert sent(lambda kv: kv.delete_prefix("shop", raw_prefix=True))["raw_prefix"] == ""
    assert sent(lambda kv: kv.forget(prefix="shop", raw_prefix=True))["raw_prefix"] == ""
    assert sent(lambda kv: kv.remove_history_rule("", all=True))["all"] == ""
    assert "all" not in sent(lambda kv: kv.remove_history_rule(""))


@pytest.mark.parametrize(
    "call",
    [
        lambda kv, **options: kv.undo(prefix="", at=1, **options),
        lambda kv, **options: kv.undo(prefix="", by="ann", since=1, **options),
        lambda kv, **options: kv.apply("", {"a": 1}, merge=True, **options),
        lambda kv, **options: kv.apply("", {"a": 1}, merge=True, delete=["b"], if_revisions={"a": 0}, **options),
    ],
)
def test_an_empty_prefix_needs_raw_prefix(sent, network, call):
    with pytest.raises(ValueError, match="raw_prefix=True"):
        sent(call)
    assert network.seen == []
    assert sent(lambda kv: call(kv, raw_prefix=True)).items() >= {("prefix", ""), ("raw_prefix", "")}


def test_a_rule_has_only_the_given_limits(sent):
    longer = sent(lambda kv: kv.set_history_rule("shop/", age=7200))
    more = sent(lambda kv: kv.set_history_rule("shop/", versions=0))
    assert [(each.get("versions"), each.get("age")) for each in (longer, more)] == [(None, "7200s"), ("0", None)]


@pytest.mark.parametrize("arguments", [{"age": "6m"}, {"age": "6M"}, {"age": "30"}, {"versions": 1, "all": True}])
def test_an_unclear_rule_is_refused(sent, arguments):
    with pytest.raises(ValueError, match=r"180d|empty prefix"):
        sent(lambda kv: kv.set_history_rule("shop/", **arguments))
