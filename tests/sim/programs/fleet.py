"""Starts the programs of a run, and ends them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import TYPE_CHECKING

from tests.sim.programs import (
    consul,
    copying,
    directories,
    following,
    history,
    holding,
    keys,
    late,
    merging,
    newcomers,
    observing,
    paging,
    patient,
    plain_http,
    queueing,
    reading,
    reviewing,
    revoking,
    rivals,
    together,
    tokens,
    transfers,
    typed_settings,
    undoing,
)
from tests.sim.programs.following import FollowingProgram
from tests.sim.programs.health import Health
from tests.sim.programs.hosts import Host
from tests.sim.programs.log import Log
from tests.sim.programs.program import PREFIX, MethodCall, Program, Unverifiable, check_effects
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.plan import Request
    from tests.sim.world import World

HOSTS = 3

BEGIN_S = 10.0
"""Timeout until the cluster has a leader, and the hosts have their tokens. There are no faults yet."""

DONE_S = 120.0
"""Timeout after the faults until the programs have ended. Some make ten calls."""

CATCH_UP_S = 60.0
"""Timeout after that until all followers are up to date. Each may first wait for a connection that has gone silent."""

ABANDON_S = 3.0
"""Time for cancelled programs to clean up."""

ABANDON_CALLS = 5000
"""Limit on the clock's calls meanwhile. The violation may be an endless loop."""

ProgramFunction = Callable[[Program], Awaitable[object]]


def _by_name(*functions: ProgramFunction) -> dict[str, ProgramFunction]:
    return {function.__name__: function for function in functions}


FOLLOWERS = _by_name(following.watch, following.watch_initial, following.mirror, consul.consul_query)
"""The endless programs of which every run has a few."""

PROGRAMS = FOLLOWERS | _by_name(
    keys.put,
    keys.repeat,
    keys.get,
    keys.compare_and_set,
    keys.wait_for_change,
    keys.delete,
    keys.delete_prefix,
    keys.add,
    keys.transact,
    keys.list_keys,
    reading.list_pages,
    reading.read_earlier,
    reading.read_own_copy,
    reading.read_together,
    transfers.import_keys,
    transfers.export_keys,
    holding.lock,
    holding.lease,
    history.read_at,
    history.read_history,
    undoing.undo,
    history.apply,
    reviewing.review_undo,
    reviewing.review_apply,
    paging.read_history_pages,
    paging.read_at_age,
    history.forget,
    history.set_rule,
    history.restore,
    tokens.rotate_token,
    consul.consul_cas,
    consul.consul_lock,
    together.put_together,
    patient.wait_patiently,
    following.sync_mirror,
    copying.fill_folder,
    copying.edit_folder,
    copying.lock_in_folder,
    copying.copy,
    copying.move,
    copying.move_both_ways,
    copying.copy_during_a_put,
    copying.review_copy,
    copying.copy_chosen,
    merging.merge,
    merging.review_merge,
    merging.merge_against_each_other,
    directories.apply_directory,
    directories.apply_directories_at_once,
    observing.top,
    revoking.outlive_token,
)
"""By the ``kind`` of their request."""

LASTING_PROGRAMS = _by_name(
    newcomers.newcomer, newcomers.write_steadily, newcomers.mirror_on_each_node, rivals.take_turn
)
"""The programs that only runs with a lasting fault have."""

ORDERING_PROGRAMS = _by_name(
    late.refused_move,
    late.refused_lock,
    late.released_lock,
    plain_http.share_a_key,
    plain_http.use_up_a_key,
    plain_http.read_everywhere,
    plain_http.outlive_session,
    queueing.queue_for_lock,
)
"""The programs that bring about a rare order of requests."""

SETTINGS_PROGRAMS = _by_name(
    typed_settings.follow_settings,
    typed_settings.follow_settings_strictly,
    typed_settings.change_settings,
    typed_settings.misspell_setting,
)

ENDLESS = (*FOLLOWERS, typed_settings.follow_settings.__name__, typed_settings.follow_settings_strictly.__name__)
"""The programs that go on until the run ends."""

ALL_PROGRAMS = PROGRAMS | SETTINGS_PROGRAMS | LASTING_PROGRAMS | ORDERING_PROGRAMS

NEED_TOKENS = [kind for kind, function in PROGRAMS.items() if function.__module__ == tokens.__name__]

COPYING = [kind for kind, function in PROGRAMS.items() if function.__module__ in (copying.__name__, merging.__name__)]
"""The programs that share a few folders. A run has all of them, or none."""

DIRECTORIES = [kind for kind, function in PROGRAMS.items() if function.__module__ == directories.__name__]
"""The programs that apply a directory to those folders."""


class Fleet:
    """All hosts and programs of a run."""

    def __init__(self, world: World, seed: int) -> None:
        self.world = world
        self.servers = world.servers
        self.log = Log(world)
        self.health = Health(world)
        self.hosts = [
            Host(
                self.servers.tcp,
                f"c{number}",
                Random(f"host {number} of {seed}"),
                uses_balancer=world.settings.has_balancer and number == HOSTS - 1,
            )
            for number in range(HOSTS)
        ]
        self.admin_clients = {host: host.new_client(self.servers.admin_token) for host in self.hosts}
        self.application_clients = {}
        """For each host, the client with the token that has the host's name."""
        self.secrets: dict[str, str] = {}
        """Those tokens, by their names."""
        self.writes: list[MethodCall] = []
        self.final_checks: list[Callable[[], None]] = []
        """Checks that something has never happened. They must wait for the end of the run."""
        self.restores: list[history.RestoreSpan] = []
        """For each call of ``restore``, when it may have taken effect."""
        self.followers: list[FollowingProgram] = []
        self.rivalries: defaultdict[str, rivals.Rivalry] = defaultdict(rivals.Rivalry)
        """By the name of the lock."""
        self.is_catching_up = False
        """Whether the followers' time to catch up runs. They must not spend it on pauses of their own."""
        self.is_ending = False
        """Whether the followers must stop."""
        self.calls = 0
        self.successful_calls = 0
        self._names: Counter[str] = Counter()
        self._running: list[str] = []
        """The kinds of the programs that have not ended."""

    def host_for(self, pick: float) -> Host:
        """Return the host that a request or a fault selects."""
        return self.hosts[int(pick * HOSTS)]

    def new_name(self, kind: str) -> str:
        """Return a name that is unique in the run."""
        self._names[kind] += 1
        return f"{kind}-{self._names[kind]}"

    def count(self, call: MethodCall) -> None:
        """Count a call that has ended."""
        self.calls += 1
        if call.has_failed:
            self.world.counts[f"call: {type(call.error).__name__}"] += 1
        else:
            self.successful_calls += 1

    def begin(self) -> None:
        """Give each host a token, and store a key: a cluster that has none would rightly give way to any other. Raises Violation."""
        self.world.until(lambda: self.world.leader is not None, BEGIN_S, "a first leader")
        host = self.hosts[0]
        admin = self.admin_clients[host].with_timeout(BEGIN_S)

        async def prepare() -> None:
            await admin.put(f"{PREFIX}first", b"")
            if not self.world.settings.has_tokens:
                self.application_clients = {each: each.new_client("") for each in self.hosts}
                return
            for each in self.hosts:
                own = (PREFIX, holding.LOCKS)
                token = await admin.create_token(each.node_id, prefixes=own, read_prefixes=tokens.SHARED)
                self.secrets[each.node_id] = token.secret
                self.application_clients[each] = each.new_client(token.secret)

        host.start(prepare(), host.uses_asyncio)
        self.world.until(lambda: len(self.application_clients) == HOSTS, BEGIN_S, "all hosts have tokens")

    def start(self, request: Request) -> None:
        """Start the program that a plan asks for."""
        host = self.host_for(request.pick)
        function = ALL_PROGRAMS[request.kind]
        sends_with_treq = function.__module__ in (
            consul.__name__,
            plain_http.__name__,
            together.__name__,
            patient.__name__,
        )
        on_asyncio = host.uses_asyncio and not sends_with_treq
        self.launch(Program(self, host, request, on_asyncio), request.kind)

    def launch(self, program: Program, kind: str) -> None:
        """Run a function of ALL_PROGRAMS. The run waits for its end."""
        self.world.note("starts", program.host.node_id, kind)
        self.run_to_its_end(program, kind, lambda: ALL_PROGRAMS[kind](program))

    def run_to_its_end(self, program: Program, kind: str, work: Callable[[], Awaitable[None]]) -> None:
        """Start a task that the run waits for before it closes the clients."""
        self._running.append(kind)

        async def run() -> None:
            with suppress(Unverifiable):
                await work()
            self._running.remove(kind)

        program.start(run())

    def finish(self) -> None:
        """After the faults: let the programs end and the followers catch up, and close all clients. Raises Violation."""
        world = self.world
        world.until(lambda: all(kind in ENDLESS for kind in self._running), DONE_S, "all programs end")
        self._wait_for_followers()
        self.is_ending = True
        self.health.disturb()
        for host in self.hosts:
            self.servers.tcp.reset(host.node_id)  # That ends the blocking queries.
        world.until(lambda: not self._running, DONE_S, "all followers end")
        for host in self.hosts:
            host.close_clients()

    def _wait_for_followers(self) -> None:
        self.is_catching_up = True
        until_s = self.world.clock.rightNow + CATCH_UP_S
        while lacking := next(filter(None, (each.lacks() for each in self.followers if not each.is_excused)), ""):
            if self.world.clock.rightNow > until_s:
                raise Violation("watches and mirrors catch up", f"{CATCH_UP_S} s after the last program: {lacking}")
            self.world.run(0.1)

    def abandon(self) -> None:
        """After a violation: end the programs in good order, whatever else goes wrong meanwhile."""
        self.is_ending = True
        for host in self.hosts:
            host.cancel_work()
            host.close_clients()
        clock = self.world.clock
        until_s = clock.rightNow + ABANDON_S
        for _ in range(ABANDON_CALLS):
            clock.run_next(until_s)

    def check_writes(self) -> None:
        """Check that each write has taken effect as often as its program was told. Raises Violation."""
        for call in self.writes:
            check_effects(call, self.log)
        for check in self.final_checks:
            check()
        for revision in self.log.model.restores:
            if not any(span.after < revision <= span.through for span in self.restores):
                detail = f"there is one at revision {revision}, but the calls allow only {self.restores}"
                raise Violation("no restore takes effect after it was refused or repeated", detail)
