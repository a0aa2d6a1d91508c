"""Draws the plan of a run with programs."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from attrs import evolve

from minicloud.wire.handshake import FORMAT
from tests.sim.faults import FAULTS
from tests.sim.plan import LENGTH_S, Fault, Plan, Request, draw_fault, draw_plan
from tests.sim.programs.faults import PROGRAM_FAULTS
from tests.sim.programs.fleet import COPYING, DIRECTORIES, FOLLOWERS, HOSTS, NEED_TOKENS, PROGRAMS
from tests.sim.programs.patient import PREPARE_S
from tests.sim.programs.revoking import LIFE_S
from tests.sim.settings import SimSettings

STRETCHES = (1, 1, 1, 1, 4)
"""Factors for all times of a plan. Most plans are short, and so cheap. But a client's timeouts are longer than those."""

QUICK_TIMERS = {"tick_ms": 25, "heartbeat_ms": 75, "election_timeout_ms": (250, 500)}

SLOW_TIMERS = {"tick_ms": 50, "heartbeat_ms": 200, "election_timeout_ms": (750, 1500)}
"""The settings of long runs. Those would otherwise spend most of their time on ticks and heartbeats."""

MINUTE_OF_LAG_SHARE = 0.08
"""Share of the runs in which a follower lags for LAG_S."""

LAG_S = 60.0

REDIRECTS_SHARE = 0.25
"""Share of the runs without tokens, in which followers redirect writes."""

BALANCER_SHARE = 0.3

PROGRAMS_A_RUN = (25, 60)

FOLLOWERS_A_RUN = (2, 4)

NODE_FAULTS_A_RUN = (1, 8)

PROGRAM_FAULTS_A_RUN = (0, 6)

SECOND_CLUSTERS = ("wiped_founder", "other_cluster", "wiped_minority", "wiped_without_join_url", "recovered_by_mistake")

SECOND_CLUSTERS_SHARE = 0.25
"""Share of the runs that may have those faults. Once a second cluster has answered, only watches and mirrors are still checked."""

FAVOURITE_FAULTS = ("answers_lost", "end_gracefully", "kill", "stop")
"""Faults of nodes that clients feel most. Each run has one of these kinds."""

OFTEN = ("put", "put", "repeat", "add", "transact", "import_keys", "lock", "undo", "undo", "review_undo")
"""Programs that run more often than the others."""

RARE_SHARES = {"restore": 0.4, "set_rule": 0.4}
"""Programs that leave little to check for the others, and the share of the runs that may have them."""

TOGETHER = "put_together"
"""The program whose writes a follower forwards in a batch. Two of three runs have it."""

NEAR_FAULT_S = 0.02
"""How long before or after a fault such a program begins, so that the fault often meets its batch."""

PATIENT = "wait_patiently"
"""The program without a timeout. One of four runs has it, and loses its leader meanwhile."""

SYNCING = "sync_mirror"
"""The program that calls a mirror's ``sync``. One of four runs has it."""

SYNCING_PROGRAMS = 3

OBSERVING = "top"
"""The program that makes the nodes measure their requests. One of seven runs has it."""

REVOKING = "outlive_token"
"""The program that uses a token beyond its end. One of five runs with tokens and faults ends with it."""

COPYING_BURSTS = 6
"""One of five runs copies, moves and merges. It does so at this many random times, and near some faults."""

COPYING_KINDS = (*COPYING, "copy", "copy", "edit_folder")
"""The programs from which such a burst draws."""

DIRECTORY_KINDS = (*DIRECTORIES, *DIRECTORIES, "edit_folder", "lock_in_folder", "merge")
"""Three of twenty runs have bursts of these programs."""

FILL_S = 0.1
"""How long before such a burst its folders get new keys."""

LOST_MACHINE_FAULTS = ("stop", "isolate", "power")
"""The faults that close no connection."""

LOST_FOR_S = 4.5
"""Longer than an election, plus the time for which a request may wait after it."""

LONG_CUT_S = 70.0
"""A cut that lasts longer than clients retry, but not as long as a node keeps an idle connection."""

SHORT_CUTS_S = (5.0, 15.0)
"""Cuts that often last until a restore has timed out, and has been repeated."""

STUCK_WRITES = ("put", "add", "add", "transact", "delete_prefix", "import_keys", "undo")
"""The programs whose requests get stuck in a proxy."""

TTLS_MS = (400, 1000, 2000)


def draw_programs_plan(seed: int, nodes: Sequence[int] = (3, 5), kinds: Sequence[str] = tuple(FAULTS)) -> Plan:
    """Return the plan of a seed. The arguments are those of ``draw_plan``. Without ``kinds``, the programs have no faults either."""
    random = Random(f"programs of {seed}")
    settings = evolve(
        draw_plan(seed, nodes, (), all_operations=True).settings,
        has_programs=True,
        founding_format=FORMAT,
        large_values=False,
        auth_reads=random.random() < 0.5,
        forwards_writes=random.random() < 0.3,
        small_watch_buffer=random.random() < 0.5,
        small_rewrites=seed % 2 == 1,
    )
    settings = _with_way_to_nodes(settings, Random(f"way of {seed}"))
    stretch = random.choice(STRETCHES)
    has_minute_of_lag = bool(kinds) and random.random() < MINUTE_OF_LAG_SHARE
    has_proxy = bool(kinds) and seed % 8 == 1
    has_long_cut = has_proxy and seed % 16 == 9
    is_long = stretch > 1 or has_minute_of_lag or has_proxy
    settings = evolve(settings, has_proxy=has_proxy, **(SLOW_TIMERS if is_long else QUICK_TIMERS))
    length_s = random.uniform(*LENGTH_S) * stretch
    faults = _faults(random, kinds, length_s, stretch) if kinds else []
    if has_minute_of_lag:
        faults.append(
            Fault(at_s=length_s, kind="lagging_follower", pick=random.random(), for_s=LAG_S, amount=random.random())
        )
        length_s += LAG_S
    requests = _requests(random, settings, length_s, stretch)
    if seed % 3 != 2:
        requests += _batches(Random(f"batches of {seed}"), faults, length_s)
    if seed % 4 == 2:
        patient_random = Random(f"patience of {seed}")
        lost_at_s = patient_random.uniform(PREPARE_S, length_s)
        faults += _lost_leader(patient_random, kinds, lost_at_s)
        requests += _patient_programs(patient_random, lost_at_s)
        length_s = max(length_s, lost_at_s + LOST_FOR_S)
    if seed % 4 == 3:
        requests += _syncing_programs(Random(f"syncs of {seed}"), length_s, stretch)
    if seed % 10 in (5, 8):
        requests += _copying_programs(Random(f"copies of {seed}"), faults, length_s, COPYING_KINDS)
    if seed % 20 in (15, 16, 18):
        requests += _copying_programs(Random(f"directories of {seed}"), faults, length_s, DIRECTORY_KINDS)
    if seed % 7 == 5:
        top_random = Random(f"top of {seed}")
        requests.append(Request(top_random.uniform(0.0, length_s), OBSERVING, "k0", top_random.random()))
    if has_proxy:
        draw = stuck_writes if has_long_cut else stuck_restore
        cut, stuck = draw(Random(f"proxy of {seed}"), length_s + 1.0)
        faults.append(cut)
        requests += stuck
        length_s = cut.at_s + cut.for_s + 1.0
    if seed % 5 == 2 and kinds and settings.has_tokens:
        fault, revoking = revocations(Random(f"revocations of {seed}"), kinds, length_s)
        faults.append(fault)
        requests += revoking
        length_s = fault.at_s + fault.for_s
    faults.sort(key=lambda fault: fault.at_s)
    requests.sort(key=lambda request: request.at_s)
    return Plan(seed, settings, tuple(faults), tuple(requests), length_s)


def _with_way_to_nodes(settings: SimSettings, random: Random) -> SimSettings:
    """Draw whether writes are redirected, and whether there is a load balancer."""
    if random.random() < REDIRECTS_SHARE:
        settings = evolve(settings, has_tokens=False, auth_reads=False, forwards_writes=False)
    return evolve(settings, has_balancer=random.random() < BALANCER_SHARE)


def _faults(random: Random, kinds: Sequence[str], length_s: float, stretch: int) -> list[Fault]:
    has_second_clusters = random.random() < SECOND_CLUSTERS_SHARE
    allowed = [kind for kind in kinds if has_second_clusters or kind not in SECOND_CLUSTERS] or list(kinds)
    chosen = random.sample(allowed, min(len(allowed), random.randint(1, 4)))
    chosen.append(random.choice([kind for kind in FAVOURITE_FAULTS if kind in kinds] or chosen))
    faults = [draw_fault(random, chosen, length_s) for _ in range(random.randint(*NODE_FAULTS_A_RUN))]
    faults += [draw_fault(random, list(PROGRAM_FAULTS), length_s) for _ in range(random.randint(*PROGRAM_FAULTS_A_RUN))]
    return [evolve(fault, for_s=fault.for_s * stretch) for fault in faults]


def _batches(random: Random, faults: Sequence[Fault], length_s: float) -> list[Request]:
    """Return one program at any time, and a few that begin near a fault."""
    times_s = [random.uniform(0.1, length_s)]
    for fault in random.sample(faults, min(len(faults), 2)):
        times_s.append(max(0.0, fault.at_s + random.uniform(-NEAR_FAULT_S, NEAR_FAULT_S)))
    return [Request(at_s, TOGETHER, "k0", random.random(), amount=random.random()) for at_s in times_s]


def _lost_leader(random: Random, kinds: Sequence[str], at_s: float) -> list[Fault]:
    """Return a fault of the leader's machine, if ``kinds`` allows one."""
    allowed = [kind for kind in LOST_MACHINE_FAULTS if kind in kinds]
    if not allowed:
        return []
    return [Fault(at_s=at_s, kind=random.choice(allowed), pick=0.0, for_s=LOST_FOR_S, amount=random.random())]


def _patient_programs(random: Random, lost_at_s: float) -> list[Request]:
    """Return two programs that write just before or after the leader is lost."""
    times_s = [max(0.0, lost_at_s - PREPARE_S + random.uniform(-NEAR_FAULT_S, NEAR_FAULT_S)) for _ in range(2)]
    return [Request(at_s, PATIENT, "k0", random.random(), amount=random.random()) for at_s in times_s]


def _syncing_programs(random: Random, length_s: float, stretch: int) -> list[Request]:
    """Return programs that begin early enough to meet the faults."""
    return [
        Request(
            random.uniform(0.0, length_s / 2),
            SYNCING,
            "k0",
            random.random(),
            ttl_ms=random.choice(TTLS_MS) * stretch,
            amount=random.random(),
        )
        for _ in range(SYNCING_PROGRAMS)
    ]


def _copying_programs(random: Random, faults: Sequence[Fault], length_s: float, kinds: Sequence[str]) -> list[Request]:
    """Return bursts at any time, and a few that meet a fault, so that the clients have to retry."""
    times_s = [random.uniform(FILL_S, length_s) for _ in range(COPYING_BURSTS)]
    times_s += [fault.at_s - NEAR_FAULT_S / 2 for fault in random.sample(faults, min(len(faults), 3))]
    return [request for at_s in times_s for request in copying_burst(random, max(FILL_S, at_s), kinds)]


def copying_burst(random: Random, at_s: float, kinds: Sequence[str]) -> list[Request]:
    """Return programs that fill some folders, and programs that compete for those at ``at_s``."""

    def draw(kind: str, earliest_s: float) -> Request:
        begins_s = earliest_s + random.uniform(0.0, NEAR_FAULT_S)
        return Request(begins_s, kind, "k0", random.random(), ttl_ms=TTLS_MS[0], amount=random.random())

    fills = [draw("fill_folder", at_s - FILL_S) for _ in range(2)]
    return fills + [draw(kind, at_s) for kind in random.choices(kinds, k=random.choice((2, 4, 8)))]


def revocations(random: Random, kinds: Sequence[str], at_s: float) -> tuple[Fault, list[Request]]:
    """Return programs whose tokens end at about the same time, and a fault for that moment.

    A follower misses the ends, or the leader is lost while it commits them. Or the leader is frozen
    briefly, so that it commits them together with the tokens' last writes.
    """
    requests = [
        Request(at_s + random.uniform(0.0, NEAR_FAULT_S), REVOKING, "k0", (host + 0.5) / HOSTS, amount=random.random())
        for host in range(HOSTS)
    ]
    lag = Fault(at_s=at_s + LIFE_S / 2, kind="lagging_follower", pick=0.0, for_s=2 * LIFE_S, amount=random.random())
    losses = _lost_leader(random, kinds, at_s + LIFE_S + random.uniform(0.0, 2 * NEAR_FAULT_S))
    freeze = Fault(at_s=at_s + LIFE_S - NEAR_FAULT_S, kind="stop", pick=0.0, for_s=5 * NEAR_FAULT_S, amount=0.0)
    freezes = [freeze] if freeze.kind in kinds else []
    return random.choice([lag, *losses, *freezes]), requests


def stuck_writes(random: Random, at_s: float) -> tuple[Fault, list[Request]]:
    """Return a long cut of the proxy, programs that write just after it, and earlier ones that open their connections."""
    requests = []
    for host in range(HOSTS):
        pick = (host + 0.5) / HOSTS
        for kind in random.sample(STUCK_WRITES, 3):
            requests.append(Request(at_s - 0.5, "put", "k0", pick, ttl_ms=TTLS_MS[0], amount=random.random()))
            requests.append(Request(at_s + NEAR_FAULT_S, kind, "k0", pick, ttl_ms=TTLS_MS[0], amount=random.random()))
    return Fault(at_s=at_s, kind="cut_proxy", pick=0.0, for_s=LONG_CUT_S, amount=0.0), requests


def stuck_restore(random: Random, at_s: float) -> tuple[Fault, list[Request]]:
    """Return a cut of the proxy, and the restore that it catches."""
    cut = Fault(at_s=at_s, kind="cut_proxy_at_restore", pick=0.0, for_s=random.uniform(*SHORT_CUTS_S), amount=0.0)
    return cut, [Request(at_s, "restore", "k0", random.random(), ttl_ms=TTLS_MS[0], amount=random.random())]


def _requests(random: Random, settings: SimSettings, length_s: float, stretch: int) -> list[Request]:
    def draw(kind: str, at_s: float) -> Request:
        return Request(
            at_s,
            kind,
            f"k{random.randrange(settings.keys)}",
            random.random(),
            size_bytes=random.choice((0, 0, 0, 40, 700)),
            ttl_ms=random.choice(TTLS_MS) * stretch,
            amount=random.random(),
        )

    drawn_elsewhere = (*FOLLOWERS, *COPYING, *DIRECTORIES, TOGETHER, PATIENT, SYNCING, OBSERVING, REVOKING)
    usual = [kind for kind in PROGRAMS if kind not in drawn_elsewhere]
    others = [kind for kind in usual if random.random() < RARE_SHARES.get(kind, 1.0)]
    others = [kind for kind in others if settings.has_tokens or kind not in NEED_TOKENS]
    kinds = [*OFTEN, *random.sample(others, random.randint(4, 12))]
    requests = [draw("mirror", random.uniform(0.0, 0.5))]
    for _ in range(random.randint(*FOLLOWERS_A_RUN) - 1):
        requests.append(draw(random.choice(list(FOLLOWERS)), random.uniform(0.0, 1.5)))
    if "set_rule" in others:  # Early, so that the history has to drop versions.
        requests.append(draw("set_rule", 0.0))
    count = random.randint(*PROGRAMS_A_RUN)
    while len(requests) < count:  # In bursts, so that the programs compete.
        at_s = random.uniform(0.1, length_s)
        for _ in range(random.choice((1, 1, 2, 4))):
            requests.append(draw(random.choice(kinds), at_s + random.choice((0.0, 0.002, 0.02))))
    return requests
