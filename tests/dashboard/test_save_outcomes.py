"""Each thing that can become of a save, with the words and the colours of the page's remarks."""

from __future__ import annotations

import json
from typing import Any

import pytest_twisted
from attrs import field, frozen

from minicloud.client.settings.records import InstanceState
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.services_page import FAILED, record, record_key

SAVED_AT = 50
"""``record`` has checked at this revision."""
SAVE = {"keys": ["shop/pool"], "revision": SAVED_AT}
FOLDER_SAVE = {"keys": ["shop/host", "shop/pool"], "folder": "shop/"}

Records = list[dict[str, str]]

CURRENT: dict[str, Any] = {}
OLD = {"checked_revision": SAVED_AT - 1}
SILENT = {"expires_in_s": 29}
OVERDUE = {"expires_in_s": 44}
STOPPED = {"state": InstanceState.STOPPED}
STARTING = {"state": InstanceState.STARTING}
ON_TRIAL = {"state": InstanceState.ON_TRIAL}
WAITING = {"state": InstanceState.WAITING}
RUN = {"newest_id": "5f3a"}
"""Only ``cloudctl run`` fills this field."""
DOWN = {"state": InstanceState.DOWN, "reason": "status 1", "has_ended": True}
REFUSED = {"state": InstanceState.REFUSED, "has_failed": True, "reason": "'shop/pool' is wrong"}
BLAMES_POOL = REFUSED | {"refused_keys": ("shop/pool",), "refused_reasons": ("expected int",)}
BLAMES_PORT = BLAMES_POOL | {"refused_keys": ("shop/port",)}
IGNORES_POOL = {"unknown_keys": ("shop/pool",)}
HINTS_AT_POOL = {"warning": "'shop/pool' is odd"}
HINTS_AT_OTHER = {"warning": "'shop/pool_size' is odd"}
RAISED = {"warning": "on_change has raised KeyError for revision 50"}

REFUSES = "bad: shop has refused this: expected int"
IGNORES = "No field of shop takes this key"
WARNS = "warn: shop warns: 'shop/pool' is odd"
ONLY_ONE_STOPPED = "warn: 1 of 1 instances of shop has stopped since."
CHANGED = "warn: “pool” has changed since. The services now get that later change instead of yours."


def item(service: str, instance: str, expires_in_s: int = 55, **fields: Any) -> dict[str, str]:
    return {"key": record_key(service, instance), "value": record(**fields).decode(), "expires_in": f"{expires_in_s}s"}


def shop(**instances: dict[str, Any]) -> Records:
    return [item("shop", name, **fields) for name, fields in instances.items()]


def up_to_date(instances: int) -> str:
    return f"ok: shop is up to date ({instances} of {instances})."


ONE = shop(a=OLD)
TWO = shop(a=OLD, b=OLD)
THREE = shop(a=OLD, b=OLD, c=OLD)


@frozen
class Outcome:
    before: Records
    """The records at the moment of the save."""
    reads: dict[int, Records]
    """The records that the page reads later, by the seconds since the save."""
    remarks: list[str]
    """What the page then says. The levels bad, warn, ok and none are red, amber, green and grey."""
    marks: list[str] | None = None
    """What the key's panel says to somebody who opens it later. None is not checked."""
    save: dict[str, Any] = field(factory=dict)
    changed_keys: list[str] = field(factory=list)


OUTCOMES = {
    # Progress
    "taken": Outcome(TWO, {1: shop(a=CURRENT, b=CURRENT, z=STOPPED)}, [up_to_date(2)], []),
    "taken by one so far": Outcome(TWO, {1: shop(a=CURRENT, b=OLD)}, ["none: Waiting for shop (1 of 2)…"], []),
    "perhaps overridden": Outcome(
        ONE,
        {1: shop(a={"prefixes": ("all/", "shop/", "eu/shop/")})},
        [f"{up_to_date(1)} It also reads “eu/shop/”, which may override this key."],
    ),
    "expires": Outcome(
        ONE, {1: shop(a=CURRENT)}, ["warn: shop ignores this key, because it expires."], save={"expires": True}
    ),
    "read by nobody": Outcome(shop(a=FAILED | {"prefixes": ("blog/",)}), {1: []}, [], []),
    "a folder concerns the services above and below it": Outcome(
        [],
        {1: [item(name, "a", prefixes=(name,)) for name in ("eu/", "eu/prod/shop/", "eu/production/")]},
        ["ok: eu/ is up to date (1 of 1).", "ok: eu/prod/shop/ is up to date (1 of 1)."],
        save={"keys": [], "folder": "eu/prod/", "prefix": "eu/prod/"},
    ),
    # Failures
    "refused": Outcome(TWO, {1: shop(a=BLAMES_POOL, b=BLAMES_POOL | IGNORES_POOL)}, [REFUSES], [REFUSES]),
    "refused by some": Outcome(
        THREE,
        {1: shop(a=BLAMES_POOL, b=BLAMES_POOL, c=CURRENT)},
        ["bad: shop has refused this (2 of 3): expected int"],
        ["bad: shop has refused this (2 of 3): expected int"],
    ),
    "an earlier value was refused": Outcome(
        shop(a=BLAMES_POOL | OLD), {1: shop(a=BLAMES_POOL | OLD)}, ["none: Waiting for shop (0 of 1)…"], []
    ),
    "held up by another key": Outcome(
        ONE,
        {1: shop(a=BLAMES_PORT)},
        ["bad: shop has refused “shop/port”: expected int Your change has to wait until that is corrected."],
        [],
    ),
    "another key is refused later": Outcome(
        ONE,
        {1: shop(a=BLAMES_PORT | {"revision": SAVED_AT})},
        ["bad: shop has refused “shop/port”: expected int That happened after your change."],
    ),
    "refused by release 0.17, which names no key": Outcome(
        ONE,
        {1: shop(a=REFUSED)},
        [
            "bad: shop reports “refused” (1 of 1). "
            "Still serves with earlier settings. The newest are invalid: 'shop/pool' is wrong"
        ],
        [],
    ),
    "down": Outcome(
        TWO, {1: shop(a=CURRENT, b=DOWN)}, ["bad: shop reports “down” (1 of 2). Does not serve: status 1"], []
    ),
    # Keys without a field
    "ignored": Outcome(ONE, {1: shop(a=IGNORES_POOL)}, [f"warn: {IGNORES}."], [f"warn: {IGNORES}."]),
    "ignored by some": Outcome(
        THREE,
        {1: shop(a=IGNORES_POOL, b=CURRENT, c=CURRENT)},
        [up_to_date(3), f"warn: {IGNORES} (1 of 3)."],
        [f"warn: {IGNORES} (1 of 3)."],
    ),
    "taken by another service": Outcome(
        ONE,
        {1: [item("blog", "a"), *shop(a=IGNORES_POOL)]},
        ["ok: blog is up to date (1 of 1).", f"none: {IGNORES}."],
        [f"none: {IGNORES}."],
    ),
    "misspelt": Outcome(
        ONE,
        {1: [item("blog", "a"), *shop(a=IGNORES_POOL | HINTS_AT_POOL)]},
        ["ok: blog is up to date (1 of 1).", f"warn: {IGNORES}. 'shop/pool' is odd"],
        [f"warn: {IGNORES}. 'shop/pool' is odd"],
    ),
    # Warnings
    "a new warning": Outcome(ONE, {1: shop(a=RAISED)}, [f"warn: shop warns: {RAISED['warning']}"], []),
    "a warning of some": Outcome(
        TWO, {1: shop(a=HINTS_AT_POOL, b=CURRENT)}, ["warn: shop warns (1 of 2): 'shop/pool' is odd"]
    ),
    "an earlier warning of this key": Outcome(
        shop(a=OLD | HINTS_AT_POOL), {1: shop(a=HINTS_AT_POOL)}, [WARNS], [WARNS]
    ),
    "an earlier warning of a key with a backslash": Outcome(
        shop(a=OLD | {"warning": repr("shop/it's\\")}),
        {1: shop(a={"warning": repr("shop/it's\\")})},
        ["warn: shop warns: " + repr("shop/it's\\")],
        save={"keys": ["shop/it's\\"]},
    ),
    "an earlier warning of another key": Outcome(
        shop(a=OLD | HINTS_AT_OTHER),
        {1: shop(b=HINTS_AT_OTHER)},
        [f"{up_to_date(1)} It has an earlier warning: 'shop/pool_size' is odd"],
        [],
    ),
    "a new warning beside an earlier one": Outcome(
        shop(a=OLD | HINTS_AT_OTHER),
        {1: shop(a={"warning": f"{RAISED['warning']}; {HINTS_AT_OTHER['warning']}"})},
        [f"warn: shop warns: {RAISED['warning']}"],
    ),
    # Stops
    "two of three crash": Outcome(
        THREE, {1: shop(a=CURRENT, b=STOPPED)}, ["warn: 2 of 3 instances of shop have stopped since."], []
    ),
    "killed": Outcome(ONE, {1: shop(a=CURRENT), 31: shop(a=SILENT)}, [ONLY_ONE_STOPPED]),
    "cut off for a while": Outcome(ONE, {31: shop(a=SILENT), 40: shop(a=CURRENT)}, [up_to_date(1)]),
    "stopped before the save": Outcome(
        shop(a=OLD, b=STOPPED, c=OLD | SILENT, d=OLD | DOWN), {60: shop(a=CURRENT)}, [up_to_date(1)]
    ),
    "silent before the save": Outcome(
        shop(a=OLD, b=OLD | SILENT),
        {1: shop(a=CURRENT, b=BLAMES_POOL | SILENT)},
        ["none: Waiting for shop (1 of 2)… Instances: 1 silent."],
        [],
    ),
    "restarting is no stop": Outcome(
        THREE,
        {1: shop(a=STARTING, b=ON_TRIAL, c=WAITING)},
        ["none: Waiting for shop (0 of 3)… Instances: 1 starting, 1 on trial, 1 waiting."],
    ),
    "a replacement is on trial": Outcome(
        ONE, {1: shop(b=ON_TRIAL)}, [ONLY_ONE_STOPPED, "none: Waiting for shop (0 of 1)… Instances: 1 on trial."]
    ),
    "a deploy that stops first": Outcome(TWO, {1: [], 9: shop(c=CURRENT, d=CURRENT)}, [up_to_date(2)]),
    "a deploy that starts first, and kills": Outcome(
        ONE, {1: shop(a=CURRENT, b=CURRENT), 40: shop(a=SILENT, b=CURRENT)}, [up_to_date(1)]
    ),
    "a deploy that has killed before the save": Outcome(
        shop(a=OLD | OVERDUE, b=OLD),
        {1: shop(a=OLD | OVERDUE, b=CURRENT), 15: shop(a=OLD | SILENT, b=CURRENT), 45: shop(b=CURRENT)},
        [up_to_date(1)],
    ),
    "a deploy that ends late": Outcome(ONE, {110: [], 121: [], 200: shop(b=CURRENT)}, [up_to_date(1)]),
    "a crash loop": Outcome(ONE, {1: [], 5: shop(b=CURRENT), 9: shop(c=CURRENT)}, [ONLY_ONE_STOPPED]),
    "a crash loop that leaves its records": Outcome(
        ONE,
        {9: shop(a=OLD, b=CURRENT), 31: shop(a=OLD | SILENT, b=OVERDUE, c=CURRENT)},
        [ONLY_ONE_STOPPED],
    ),
    "one late write is no stop": Outcome(ONE, {1: shop(a=CURRENT), 17: shop(a=OVERDUE)}, [up_to_date(1)]),
    "a slow crash loop": Outcome(ONE, {1: [], 121: [], 130: shop(b=CURRENT), 140: []}, [ONLY_ONE_STOPPED]),
    "a service that starts later, and crashes": Outcome([], {1: shop(a=CURRENT), 5: []}, [ONLY_ONE_STOPPED]),
    "a stop stays": Outcome(ONE, {1: [], 121: [], 999: []}, [ONLY_ONE_STOPPED]),
    "a stop while the tab was hidden": Outcome(ONE, {1: shop(a=CURRENT), 999: []}, [ONLY_ONE_STOPPED]),
    "a stop after two minutes": Outcome(TWO, {121: shop(a=CURRENT, b=CURRENT), 125: shop(a=CURRENT)}, [up_to_date(1)]),
    "a replacement stops after two minutes": Outcome(ONE, {121: shop(b=CURRENT), 125: []}, []),
    "a late stop without a response": Outcome(
        ONE, {121: shop(a=WAITING), 125: []}, ["none: Waiting for shop, which no longer runs…"]
    ),
    # With --rolling, an instance deletes its record when it runs with the newest settings
    "rolling, passed": Outcome(
        [], {1: shop(a=RUN | ON_TRIAL, b=RUN | WAITING), 11: shop(b=RUN | ON_TRIAL), 21: []}, []
    ),
    "rolling, passed after a failure": Outcome([], {1: shop(a=RUN | FAILED), 99: []}, []),
    "rolling, stopped": Outcome([], {1: shop(a=RUN | ON_TRIAL), 5: shop(a=RUN | STOPPED), 65: []}, [ONLY_ONE_STOPPED]),
    "rolling, killed": Outcome(
        [], {1: shop(a=RUN | ON_TRIAL), 31: shop(a=RUN | ON_TRIAL | SILENT), 61: []}, [ONLY_ONE_STOPPED]
    ),
    "rolling, down": Outcome(
        [], {1: shop(a=RUN | DOWN), 99: []}, [ONLY_ONE_STOPPED, "bad: shop reports “down” (1 of 1). status 1"]
    ),
    "an instance that was listed as current is not rolling": Outcome(
        shop(a=RUN | OLD), {1: shop(a=RUN | ON_TRIAL), 99: []}, [ONLY_ONE_STOPPED]
    ),
    # A failure, and then a stop
    "refused, and stopped much later": Outcome(ONE, {999: shop(a=BLAMES_POOL), 1003: []}, [ONLY_ONE_STOPPED, REFUSES]),
    "refused, and killed": Outcome(
        ONE, {1: shop(a=BLAMES_POOL), 31: shop(a=BLAMES_POOL | SILENT)}, [ONLY_ONE_STOPPED, REFUSES], []
    ),
    "failed, and stopped": Outcome(
        ONE,
        {1: shop(a=FAILED), 5: shop(a=STOPPED)},
        [ONLY_ONE_STOPPED, "bad: shop reports “failed” (1 of 1). the program ended with status 1"],
    ),
    "refused by a new instance that stops": Outcome(
        ONE,
        {1: shop(a=CURRENT, b=BLAMES_POOL), 5: shop(a=CURRENT)},
        ["bad: shop has refused this (1 of 2): expected int"],
    ),
    "refused, and taken by a new release": Outcome(
        ONE, {1: shop(a=BLAMES_POOL), 5: [], 999: shop(b=CURRENT)}, [up_to_date(1)]
    ),
    "refused, taken after all, and stopped": Outcome(
        ONE, {1: shop(a=BLAMES_POOL), 11: shop(a=CURRENT), 15: []}, [ONLY_ONE_STOPPED]
    ),
    # Later changes
    "changed since": Outcome(
        ONE,
        {1: shop(a=BLAMES_POOL), 5: shop(a=CURRENT)},
        [CHANGED],
        save=FOLDER_SAVE | {"keys": ["shop/pool"]},
        changed_keys=["shop/pool"],
    ),
    "corrected after the service has stopped": Outcome(
        ONE, {1: shop(a=BLAMES_POOL), 5: []}, [CHANGED, ONLY_ONE_STOPPED], save=FOLDER_SAVE, changed_keys=["shop/pool"]
    ),
    "the later change is refused": Outcome(
        ONE,
        {1: shop(a=BLAMES_POOL | {"revision": SAVED_AT})},
        [CHANGED, "bad: shop has refused “pool”: expected int That happened after your change."],
        save=FOLDER_SAVE,
        changed_keys=["shop/pool"],
    ),
}

JUDGE = """Promise.all(["remarks", "overview", "readers"].map((name) => import(`/static/services/${name}.js`)))
    .then(([{marksOf, remarksOn}, {servicesIn}, {ReadersOfSave}]) => {
        const texts = (remarks) => remarks.map(({level, text, detail}) => `${level}: ${text} ${detail ?? ""}`.trim());
        window.judge = (save, before, reads, changedKeys) => {
            const readers = new ReadersOfSave(save, servicesIn(before, save.revision), new Map());
            for (const [seconds, items] of reads) readers.update(servicesIn(items, save.revision), 1000 * seconds);
            const [, last] = reads.at(-1);
            return [
                texts(remarksOn(last, save, readers.byService, changedKeys)),
                texts(marksOf(servicesIn(last), {key: "shop/pool", revision: save.revision})),
            ];
        };
    })"""


@pytest_twisted.ensureDeferred
async def test_the_remarks_say_only_what_the_records_prove(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.evaluate(JUDGE)
    for name, outcome in OUTCOMES.items():
        arguments = [SAVE | outcome.save, outcome.before, list(outcome.reads.items()), outcome.changed_keys]
        remarks, marks = await page.evaluate(f"judge(...{json.dumps(arguments)})")
        assert remarks == outcome.remarks, name
        assert outcome.marks is None or marks == outcome.marks, name
