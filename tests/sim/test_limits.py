"""The small limits of a run reach all code that uses them, and leave nothing behind."""

import sys

from minicloud.clustering import foreign_contacts
from minicloud.kv import ordered
from minicloud.kv.history import plans
from minicloud.node.snapshots import clean_ups
from minicloud.web.bodies import key_lines
from minicloud.web.listings import exports
from tests.sim.limits import limited
from tests.sim.settings import SimSettings

SMALLEST = SimSettings(small_turns=True, small_rewrites=True, small_history=True, tick_ms=50)


def constants():
    modules = {name: module for name, module in sys.modules.items() if name.startswith("minicloud.")}
    return {
        (module_name, name): value
        for module_name, module in modules.items()
        for name, value in vars(module).items()
        if name.isupper()
    }


def test_a_limit_reaches_the_modules_that_have_imported_it():
    with limited(SMALLEST):
        assert exports.MAX_BLOCK_KEYS == ordered.MAX_BLOCK_KEYS == 3
        assert plans.MAX_EDITS == key_lines.MAX_IMPORTED_KEYS == 2


def test_another_constant_of_the_same_name_stays():
    usual_s = foreign_contacts.FORGET_S
    with limited(SMALLEST):
        assert (0.3, usual_s) == (clean_ups.FORGET_S, foreign_contacts.FORGET_S)


def test_all_constants_are_as_before_after_a_run():
    before = constants()
    with limited(SMALLEST):
        assert constants() != before
    assert constants() == before
