"""Each thing that can become of a save, with the words and the colours of the page's remarks."""

from __future__ import annotations

import itertools
import json
import random
from collections import Counter
from typing import Any

import pytest_twisted
from attrs import field, frozen

from minicloud.client.services.records import InstanceState
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.services_page import FAILED, crash, record, record_key, registration

SAVED_AT = 50
"""``record`` has checked at this revision."""
SAVE = {"keys": ["shop/pool"], "revision": SAVED_AT}

WRITES = itertools.count(SAVED_AT + 1)

Records = list[dict[str, Any]]

CURRENT: dict[str, Any] = dict.fromkeys(("revision", "newest_revision", "applied_revision"), SAVED_AT)
OLD = {"checked_revision": SAVED_AT - 1}
SILENT = {"expires_in_s": 45}
EXPIRING = {"expires_in_s": 3}
STOPPED = {"state": InstanceState.STOPPED}
STARTING = {"state": InstanceState.STARTING}
ON_TRIAL = {"state": InstanceState.ON_TRIAL}
WAITING = {"state": InstanceState.WAITING}
DOWN = {"state": InstanceState.DOWN, "reason": "status 1", "has_ended": True}
CRASHED = DOWN | STOPPED
UNHEALTHY = {"state": InstanceState.UNHEALTHY, "reason": "no response"}
POOL_IS_IDLE = {"ineffective_keys": ("shop/pool", "shop/port")}
REFUSED = {"state": InstanceState.REFUSED, "has_failed": True, "reason": "'shop/pool' is wrong"}
BLAMES_POOL = REFUSED | {"refused_keys": ("shop/pool",), "refused_reasons": ("expected int",)}
BLAMES_PORT = BLAMES_POOL | {"refused_keys": ("shop/port",)}
IGNORES_POOL = {"unknown_keys": ("shop/pool",)}
HINTS_AT_POOL = {"warning": "'shop/pool' is odd"}
HINTS_AT_OTHER = {"warning": "'shop/pool_size' is odd"}
LAPSED = REFUSED | {"lapsed_keys": ("shop/pool",)}

REFUSES = "bad: shop has refused this: expected int"
IGNORES = "No field of shop takes this key"
WARNS = "warn: shop warns: 'shop/pool' is odd"
WAITS = "none: Waiting for shop…"
UNREAD = "none: The services cannot be read just now, so their state is unknown."
GONE = "none: shop: no instance reports any more."
B_VANISHED = (
    "none: shop: b stopped reporting without confirming this save. It may have ended, or may be frozen or cut off."
)
INVALID = "Still serves with earlier settings. The newest are invalid: 'shop/pool' is wrong"
IS_SILENT = "No report has arrived for 15 s or longer."
IS_LOST = "It has ended without a word, or is cut off. Revision 12 may still run there."
OVERRIDDEN = "A later prefix may override it, or the program had this value, or prefers its own."


def item(service: str, instance: str, expires_in_s: int = 55, **fields: Any) -> dict[str, Any]:
    """Return a record as a listing has it. Each call stands for another write."""
    key, value = record_key(service, instance), record(**fields).decode()
    return {"key": key, "value": value, "expires_in": f"{expires_in_s}s", "revision": next(WRITES)}


def shop(**instances: dict[str, Any]) -> Records:
    return [item("shop", name, **fields) for name, fields in instances.items()]


def mark(instance: str, **fields: Any) -> dict[str, Any]:
    """Return the mark of a process that is stopping."""
    return item("shop", instance, **fields) | {"key": f"rollout/shop/lock/stopping/{instance}"}


def lasting(key: str, value: bytes) -> dict[str, Any]:
    return {"key": key, "value": value.decode(), "expires_in": "80000s", "revision": next(WRITES)}


def share(current: int, of: int) -> str:
    return f"{current} of {of} instances that report are current" if current else f"0 of {of} current"


def up_to_date(instances: int = 1, service: str = "shop", level: str = "ok", more: str = "") -> str:
    return f"{level}: {service}: Up to date, {share(instances, instances)}{more}."


def behind(current: int, of: int, reason: str = "") -> str:
    return f"warn: shop: Not up to date, {share(current, of)}. {reason}".strip()


def failed(current: int, of: int, reason: str = INVALID) -> str:
    return f"bad: shop: Failed, {share(current, of)}. {reason}"


ONE = shop(a=OLD)
TWO = shop(a=OLD, b=OLD)
THREE = shop(a=OLD, b=OLD, c=OLD)
WITH_BLOG = [item("blog", "a", **OLD), *ONE]
BLOG = item("blog", "a", **CURRENT)
LOST_B = lasting(*registration("shop", "b"))
OLD_CRASH_OF_B = lasting(*crash("shop", "b", reason="status 1"))
CRASH_OF_B = lasting(*crash("shop", "b", SAVED_AT, reason="status 1"))
GREY = up_to_date(level="none")
GREY_WITH_WARNING = up_to_date(level="none", more=", with a warning")
EUROPE = ("eu/", "eu/prod/shop/", "eu/production/")


@frozen
class Outcome:
    before: Records
    """The records at the moment of the save."""
    reads: dict[int, Records | None]
    """The records that the page reads later, by the seconds since the save. They are 5 s old by default.

    None is a read that fails.
    """
    remarks: list[str]
    """What the page then says. The levels bad, warn, ok and none are red, amber, green and grey."""
    marks: list[str] | None = None
    """What the key's panel says to somebody who opens it later. None is not checked."""
    save: dict[str, Any] = field(factory=dict)


OUTCOMES = {
    # Progress
    "applied": Outcome(TWO, {10: shop(a=CURRENT, b=CURRENT, z=STOPPED | OLD)}, [up_to_date(2)], []),
    "not read yet": Outcome(ONE, {}, [WAITS]),
    "checked by one so far": Outcome(TWO, {10: shop(a=CURRENT, b=OLD)}, [WAITS], []),
    "a rollout is amber": Outcome(THREE, {1: shop(a=STARTING, b=ON_TRIAL, c=WAITING)}, [behind(0, 3)]),
    "but not before all have checked": Outcome(TWO, {1: shop(a=ON_TRIAL, b=OLD)}, [WAITS]),
    "reported too soon after the save": Outcome(ONE, {9: shop(a=CURRENT)}, [WAITS]),
    "reported too soon, and the TTL has stood still": Outcome(ONE, dict.fromkeys((6, 12), shop(a=CURRENT)), [WAITS]),
    "reported too soon, and again": Outcome(ONE, {6: shop(a=CURRENT), 12: shop(a=CURRENT)}, [up_to_date()]),
    "a malformed record": Outcome(
        ONE, {10: [*shop(a=CURRENT), item("shop", "b") | {"value": "?"}]}, [behind(1, 2, "Its record is malformed.")]
    ),
    "another service has yet to report": Outcome(WITH_BLOG, {10: [BLOG, *ONE]}, [up_to_date(1, "blog"), WAITS]),
    "a service that starts later": Outcome([], {10: shop(a=CURRENT)}, [up_to_date()]),
    "read by nobody": Outcome(shop(a=FAILED | {"prefixes": ("blog/",)}), {1: []}, [], []),
    "a folder concerns the services above and below it": Outcome(
        [item(name, "a", prefixes=(name,)) for name in EUROPE],
        {10: [item(name, "a", prefixes=(name,), **CURRENT) for name in EUROPE]},
        [up_to_date(1, "eu/"), up_to_date(1, "eu/prod/shop/")],
        save={"keys": [], "folder": "eu/prod/", "prefix": "eu/prod/"},
    ),
    "no health check": Outcome(
        ONE,
        {10: [*shop(a=CURRENT | {"lacks_health_check": True}), lasting(*registration("shop", "a"))]},
        ["ok: shop: Up to date, 1 of 1 current, health not checked."],
    ),
    # Failures
    "refused": Outcome(TWO, {1: shop(a=BLAMES_POOL, b=BLAMES_POOL | IGNORES_POOL)}, [failed(0, 2), REFUSES], [REFUSES]),
    "refused by some": Outcome(
        THREE,
        {1: shop(a=BLAMES_POOL, b=BLAMES_POOL, c=CURRENT)},
        [failed(1, 3), "bad: shop has refused this (2 of 3): expected int"],
        ["bad: shop has refused this (2 of 3): expected int"],
    ),
    "red does not wait for the others": Outcome(TWO, {1: shop(a=OLD, b=REFUSED)}, [failed(1, 2)]),
    "an earlier value was refused": Outcome(ONE, {1: shop(a=BLAMES_POOL | OLD)}, [failed(0, 1)], []),
    "held up by another key": Outcome(ONE, {1: shop(a=BLAMES_PORT)}, [failed(0, 1)], []),
    "refused beyond the preview of an undo": Outcome(
        ONE,
        {1: shop(a=BLAMES_POOL)},
        [failed(0, 1), "bad: shop has refused “pool”: expected int"],
        save={"keys": [], "folder": "shop/", "prefix": "shop/"},
    ),
    "refused, and taken after all": Outcome(ONE, {1: shop(a=BLAMES_POOL), 11: shop(a=CURRENT)}, [up_to_date()]),
    "down": Outcome(
        TWO, {1: shop(a=CURRENT, b=DOWN)}, [f"bad: shop: Down, {share(1, 2)}. Does not serve: status 1"], []
    ),
    "unhealthy after the trial": Outcome(
        ONE,
        {10: shop(a=CURRENT), 30: shop(a=CURRENT | UNHEALTHY)},
        ["bad: shop: Unhealthy, 0 of 1 current. Runs, but may not serve: no response"],
    ),
    # Keys that expire
    "expires": Outcome(
        ONE, {10: shop(a=CURRENT)}, [GREY, "warn: shop ignores this key, because it expires."], save={"expires": True}
    ),
    "a lapsed key is not ignored": Outcome(ONE, {1: shop(a=LAPSED)}, [failed(0, 1)], save={"expires": True}),
    # Keys without a field
    "ignored": Outcome(ONE, {10: shop(a=IGNORES_POOL)}, [GREY, f"warn: {IGNORES}."], [f"warn: {IGNORES}."]),
    "ignored by some": Outcome(
        THREE,
        {10: shop(a=IGNORES_POOL, b=CURRENT, c=CURRENT)},
        [up_to_date(3, level="none"), f"warn: {IGNORES} (1 of 3)."],
        [f"warn: {IGNORES} (1 of 3)."],
    ),
    "taken by another service": Outcome(
        WITH_BLOG,
        {10: [BLOG, *shop(a=IGNORES_POOL)]},
        [up_to_date(1, "blog"), GREY, f"none: {IGNORES}."],
        [f"none: {IGNORES}."],
    ),
    "misspelt": Outcome(
        WITH_BLOG,
        {10: [BLOG, *shop(a=IGNORES_POOL | HINTS_AT_POOL)]},
        [up_to_date(1, "blog"), GREY_WITH_WARNING, f"warn: {IGNORES}. 'shop/pool' is odd"],
        [f"warn: {IGNORES}. 'shop/pool' is odd"],
    ),
    # Warnings
    "a warning of this key": Outcome(ONE, {10: shop(a=HINTS_AT_POOL)}, [GREY_WITH_WARNING, WARNS], [WARNS]),
    "a warning of some": Outcome(
        TWO, {1: shop(a=HINTS_AT_POOL, b=CURRENT)}, [WAITS, "warn: shop warns (1 of 2): 'shop/pool' is odd"]
    ),
    "a warning of another key": Outcome(
        ONE, {10: shop(a=CURRENT | HINTS_AT_OTHER)}, [up_to_date(more=", with a warning")], []
    ),
    "a hint at a key with a backslash": Outcome(
        ONE,
        {1: shop(a={"warning": repr("shop/it's\\"), "unknown_keys": ("shop/it's\\",)})},
        [WAITS, f"warn: {IGNORES}. " + repr("shop/it's\\")],
        save={"keys": ["shop/it's\\"]},
    ),
    # Keys without an effect
    "overridden": Outcome(
        ONE, {10: shop(a=POOL_IS_IDLE)}, [GREY, f"none: This change has no effect on shop. {OVERRIDDEN}"]
    ),
    "an earlier value was overridden": Outcome(ONE, {10: shop(a=POOL_IS_IDLE | OLD)}, [WAITS]),
    "one of two keys is overridden on one instance": Outcome(
        TWO,
        {10: shop(a=CURRENT | POOL_IS_IDLE, b=CURRENT)},
        [up_to_date(2, level="none"), f"none: The change of “pool” has no effect on shop (1 of 2). {OVERRIDDEN}"],
        save={"keys": ["shop/host", "shop/pool"], "folder": "shop/"},
    ),
    "a key of another save was overridden": Outcome(
        ONE, {10: shop(a=CURRENT | POOL_IS_IDLE)}, [up_to_date()], save={"keys": ["shop/host"]}
    ),
    # Keys without a reader
    "one of two keys has no reader": Outcome(
        ONE,
        {10: shop(a=CURRENT)},
        [GREY, "none: No service that this page sees reads shp/mode."],
        save={"keys": ["shop/pool", "shp/mode"], "folder": ""},
    ),
    "no key has a reader": Outcome(ONE, {10: shop(a=CURRENT)}, [], save={"keys": ["shp/a", "shp/b"], "folder": ""}),
    "each key has another reader": Outcome(
        [item("blog", "a", prefixes=("blog/",)), *ONE],
        {10: [item("blog", "a", prefixes=("blog/",), **CURRENT), *shop(a=CURRENT)]},
        [up_to_date(1, "blog"), up_to_date()],
        save={"keys": ["blog/title", "shop/pool"], "folder": ""},
    ),
    # Stops
    "all have ended": Outcome(ONE, {10: shop(a=STOPPED | OLD)}, ["none: shop: Stopped, no instance runs."]),
    "vanished": Outcome(ONE, {10: shop(a=CURRENT), 15: []}, [GONE]),
    "vanished before the first read": Outcome(WITH_BLOG, {10: [BLOG]}, [up_to_date(1, "blog"), GONE]),
    "started later, and vanished": Outcome([], {1: shop(a=BLAMES_POOL), 5: []}, [GONE]),
    "a deploy": Outcome(ONE, {1: [], 99: shop(b=CURRENT)}, [up_to_date()]),
    "stopping with older settings": Outcome(
        TWO,
        {10: [*shop(a=CURRENT), mark("b", **OLD | WAITING)]},
        [behind(1, 2, "Its process has not ended yet, and may have older settings.")],
    ),
    "stopping, and not checked since": Outcome(TWO, {10: [*shop(a={}), mark("b", **OLD)]}, [WAITS]),
    # Crashes
    "one of two crashes": Outcome(
        TWO, {10: [*shop(a=CURRENT), CRASH_OF_B]}, [f"bad: shop: Crashed, {share(1, 1)}. Crashed: status 1"]
    ),
    "only a crash is left": Outcome(
        [], {1: [OLD_CRASH_OF_B]}, ["bad: shop: Crashed, no instance runs. Crashed: status 1"]
    ),
    "only the record of a crash is left": Outcome(
        ONE, {1: shop(a=CRASHED)}, ["bad: shop: Failed, no instance runs. Does not serve: status 1"]
    ),
    "a slower instance dies of the old value": Outcome(TWO, {10: [*shop(a=CURRENT), OLD_CRASH_OF_B]}, [up_to_date()]),
    # Silent and lost instances
    "killed": Outcome(ONE, {10: shop(a=CURRENT), 21: shop(a=CURRENT | SILENT)}, [behind(0, 1, IS_SILENT)]),
    "a silent instance is not waited for": Outcome(
        TWO, {10: shop(a=CURRENT, b=OLD | SILENT)}, [behind(1, 2, IS_SILENT)]
    ),
    "cut off for a while": Outcome(ONE, {31: shop(a=SILENT), 40: shop(a=CURRENT)}, [up_to_date()]),
    "only a lost instance is left": Outcome(
        [], {1: [LOST_B]}, [f"warn: shop: Not up to date, 0 of 1 current, 1 lost with revision 12. {IS_LOST}"]
    ),
    "lost, and back": Outcome([*ONE, LOST_B], {10: [*shop(a=CURRENT, b=CURRENT), LOST_B]}, [up_to_date(2)]),
    # Instances that vanish
    "frozen": Outcome(TWO, {50: shop(a=CURRENT, b=OLD | EXPIRING), 55: shop(a=CURRENT)}, [GREY, B_VANISHED]),
    "frozen in on_change": Outcome(TWO, {10: shop(a=CURRENT, b=WAITING), 70: shop(a=CURRENT)}, [GREY, B_VANISHED]),
    "expired before the first read": Outcome(shop(a=OLD, b=OLD | EXPIRING), {10: shop(a=CURRENT)}, [GREY, B_VANISHED]),
    "the only instance is frozen": Outcome(shop(b=OLD), {60: [], 900: []}, [GONE, B_VANISHED]),
    "frozen, and back": Outcome(TWO, {60: shop(a=CURRENT), 70: shop(a=CURRENT, b=CURRENT)}, [up_to_date(2)]),
    "frozen, back, and stopped in good order": Outcome(
        TWO, {60: shop(a=CURRENT), 70: shop(a=CURRENT, b=WAITING), 71: shop(a=CURRENT)}, [up_to_date()]
    ),
    "stopped in good order without the save": Outcome(TWO, {10: shop(a=CURRENT), 90: shop(a=CURRENT)}, [up_to_date()]),
    "killed after it has confirmed the save": Outcome(
        TWO, {10: shop(a=CURRENT, b=CURRENT), 20: shop(a=CURRENT, b=WAITING), 90: shop(a=CURRENT)}, [up_to_date()]
    ),
    "a frozen instance does not read the key": Outcome(
        shop(a=OLD, b=OLD | {"prefixes": ("blog/",)}), {60: shop(a=CURRENT)}, [up_to_date()]
    ),
    "lost, and forgotten": Outcome([*TWO, LOST_B], {60: shop(a=CURRENT)}, [up_to_date()]),
    # Reads that fail
    "unreadable": Outcome(ONE, {10: shop(a=BLAMES_POOL), 11: None}, [UNREAD]),
    "unreadable from the start": Outcome([], {1: None}, [UNREAD]),
    "readable again": Outcome(ONE, {1: None, 10: shop(a=CURRENT)}, [up_to_date()]),
    "unreadable after a read without a reader": Outcome([], {1: [], 2: None}, []),
}

MODULES = ["remarks", "overview", "save-outcome", "headline"]
JUDGE = (
    f"Promise.all({MODULES}.map((name) => import(`/static/services/${{name}}.js`)))"
    + """
    .then(([{marksOf}, {servicesIn}, {SaveOutcome}, {headlineOf}]) => {
        const texts = (remarks) => remarks.map(({level, text, detail}) => `${level}: ${text} ${detail ?? ""}`.trim());
        let time = Date.now() + 10_000;
        performance.now = () => 0;
        Date.now = () => time;
        window.remarksAfter = (save, before, reads) => {
            const savedAt = time;
            const outcome = new SaveOutcome(save, {services: servicesIn(before), readAt: time});
            for (const [seconds, items] of reads) {
                time = savedAt + 1000 * seconds;
                outcome.update(items && {services: servicesIn(items), readAt: time});
            }
            return texts(outcome.remarks);
        };
        window.marks = (items, revision) => texts(marksOf(servicesIn(items), {key: "shop/pool", revision}));
        window.cardLevel = (items) => headlineOf(servicesIn(items)[0]).level;
    })"""
)


@pytest_twisted.ensureDeferred
async def test_the_remarks_show_the_cards_and_notes_on_the_saved_keys(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.evaluate(JUDGE)
    for name, outcome in OUTCOMES.items():
        reads = list(outcome.reads.items())
        remarks = await page.evaluate(f"remarksAfter(...{json.dumps([SAVE | outcome.save, outcome.before, reads])})")
        assert remarks == outcome.remarks, name
        if outcome.marks is not None:
            assert await page.evaluate(f"marks({json.dumps(reads[-1][1])}, {SAVED_AT})") == outcome.marks, name


FLAWS = [
    *({"state": state} for state in InstanceState if state is not InstanceState.CURRENT),
    OLD,
    POOL_IS_IDLE,
    BLAMES_POOL,
    DOWN,
    CRASHED,
]


def random_records(rng: random.Random) -> Records:
    """Most records are flawless, so that a single flaw often decides."""
    records = [extra for extra in (LOST_B, CRASH_OF_B, OLD_CRASH_OF_B) if rng.random() < 0.05]
    for instance in rng.sample("abc", rng.randint(1, 3)):
        fields = CURRENT | (rng.choice(FLAWS) if rng.random() < 0.2 else {})
        age_s = rng.choice([14, 15, 16, 30, 59]) if rng.random() < 0.1 else rng.randrange(11)
        records.append(item("shop", instance, expires_in_s=60 - age_s, **fields))
    return records


def is_evidence(listed: dict[str, Any], now_s: int) -> bool:
    fields, age_s = json.loads(listed["value"]), 60 - int(listed["expires_in"].rstrip("s"))
    is_in_time = age_s < 15 and now_s - age_s >= 5
    has_effect = fields["checked_revision"] >= SAVED_AT and not fields["ineffective_keys"]
    return fields["state"] == "stopped" or (fields["state"] == "current" and has_effect and is_in_time)


@pytest_twisted.ensureDeferred
async def test_a_line_has_the_colour_of_its_card_or_is_grey_and_green_needs_all_the_evidence(
    browser: Browser, nodes: FakeNodes
) -> None:
    rng = random.Random(0)
    reads = [(rng.randrange(30), random_records(rng)) for _ in range(1500)]
    page = await browser.open(nodes.url())
    await page.evaluate(JUDGE)
    judge = f"(read) => [cardLevel(read[1]), remarksAfter({json.dumps(SAVE)}, [], [read])[0]]"
    results = await page.evaluate(f"{json.dumps(reads)}.map({judge})")
    levels = Counter()
    for (now_s, records), (card, line) in zip(reads, results, strict=True):
        level = line.partition(":")[0]
        levels[level] += 1
        assert level == card or (level == "none" and card != "bad"), (records, line)
        if level == "ok":
            assert all(is_evidence(each, now_s) for each in records if "/last/" not in each["key"]), (now_s, records)
    assert min(levels[level] for level in ("ok", "none", "warn", "bad")) > 100
