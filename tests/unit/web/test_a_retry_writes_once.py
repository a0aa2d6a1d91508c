"""A retry gets the outcome of its first attempt, and no other request gets that outcome."""

import pytest

from minicloud.http.problems import Problem
from minicloud.kv.commands import Add
from minicloud.kv.outcomes import KeyReused
from minicloud.kv.store import Store
from minicloud.kv.tokens import Token
from minicloud.web.middleware.idempotency import RememberedSteps, key_of_part, only_once
from minicloud.web.request import KvRequest

ADD_ONE = Add("counter", 1)
ADD_TWO = Add("counter", 2)


def request_with(key=b"key", body=b"body", token=None):
    request = KvRequest(b"POST", b"/", {b"idempotency-key": key}, False, token=token)
    request.add_to_body(body)
    return request


def steps_of(options=b"options", **request_fields):
    return RememberedSteps(request_with(**request_fields), options)


def apply(store, command):
    return store.apply(store.applied_index + 1, command)


def test_each_command_of_a_request_is_applied_once():
    store = Store()
    values = [apply(store, only_once(request_with(), ADD_ONE, number)).value for number in (0, 1, 0, 1)]
    assert values == [1, 2, 1, 2]


def test_a_token_does_not_get_the_outcome_of_another_token():
    store = Store()
    tokens = [None, Token("a", b"a", create_revision=1), Token("b", b"b", create_revision=2)]
    assert [apply(store, only_once(request_with(token=token), ADD_ONE)).value for token in tokens] == [1, 2, 3]


@pytest.mark.parametrize("key", [b"1\tkey", b"key\n1"], ids=["owner", "step"])
def test_a_key_cannot_name_the_outcome_of_another_owner_or_step(key):
    with pytest.raises(Problem, match="printable"):
        only_once(request_with(key), ADD_ONE)


def test_the_parts_of_all_requests_have_different_keys():
    keys = [key_of_part(request_with(key), number) for key in (b"a", b"b") for number in range(3)]
    assert len(set(keys)) == len(keys)
    assert keys[0] == b"a", "a retry must also be recognized by a node of an earlier release"


def test_a_step_does_not_get_the_outcome_of_a_different_command():
    store = Store()
    first = apply(store, steps_of().wrap(ADD_ONE, 1))
    assert apply(store, steps_of().wrap(ADD_ONE, 1)) == first
    assert isinstance(apply(store, steps_of().wrap(ADD_TWO, 1)), KeyReused)


@pytest.mark.parametrize("difference", ["body", "options"])
def test_a_different_request_does_not_get_the_final_outcome(difference):
    store = Store()
    first = apply(store, steps_of().wrap_final(ADD_ONE))
    assert steps_of().final_outcome(store) == first
    with pytest.raises(Problem, match="Idempotency-Key"):
        steps_of(**{difference: b"other"}).final_outcome(store)


def test_a_late_request_does_not_get_the_outcome_of_its_successor_in_a_series():
    late_key, next_key = (b"minicloud:%032d:%024d" % (0, number) for number in (1, 2))
    store = Store()
    store.outcomes.put(steps_of(key=next_key).wrap_final(ADD_ONE), 1, apply(store, ADD_ONE), knows_series=True)
    late = steps_of(key=late_key)
    assert isinstance(apply(store, late.wrap_final(ADD_ONE)), KeyReused)
    with pytest.raises(Problem, match="Idempotency-Key"):
        late.final_outcome(store)
