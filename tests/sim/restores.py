"""Clients that restore a backup. They propose the same commands as ``minicloud.web.routes.backup``."""

from __future__ import annotations

from collections.abc import Iterator

from minicloud.kv.commands import Abandon, Restore, Stage
from minicloud.kv.outcomes import RestoreDone, StageDone
from tests.sim.scripted import ScriptedClient

SILENCE_S = 0.6
"""A leader abandons a restore after this time without new keys."""

PAUSES_S = (0.0, 0.0, 0.02, 0.1, 0.3)
"""Pause between two parts of a backup."""

LEAVING_SHARE = 0.1
"""Share of the parts after which the client stops without an Abandon, as if its node had died, too. Then only the leader can end the
restore."""

MAX_ATTEMPTS = 4
"""Limit on the attempts to restore the backup."""

RETRY_S = 0.2
"""Pause before the next attempt, which uses another node."""

MAX_KEYS = 6
MAX_PART_KEYS = 3

_TTLS_MS = (0, 0, 0, 400, 1500)

_MIN_REVISIONS = (0, 0, 40, 150, 10**6, 10**14)
"""0 for the cluster's own backup. The revisions of another cluster may be behind ours, a little ahead, or far ahead."""


class RestoreClient(ScriptedClient):
    """Restores one small backup."""

    async def _run(self) -> None:
        for attempt in range(MAX_ATTEMPTS):
            restore_id = f"restore-{self._request.amount}-{attempt}"
            if await self._restore(restore_id):
                break
            await self._propose(Abandon(restore_id))
            await self._pause(RETRY_S)
            self._try_another_node()

    async def _restore(self, restore_id: str) -> bool:
        """Return True if the store was replaced or the client has disappeared, and False if the client should try again."""
        staged = 0
        for puts in self._parts():
            if not isinstance(await self._propose(Stage(restore_id, staged, puts)), StageDone):
                return False
            staged += len(puts)
            if self._random.random() < LEAVING_SHARE:
                return True
            await self._pause(self._random.choice(PAUSES_S))
        min_revision = self._random.choice(_MIN_REVISIONS)
        return isinstance(await self._propose(Restore(restore_id, staged, min_revision)), RestoreDone)

    def _parts(self) -> Iterator[tuple[tuple[str, bytes, int], ...]]:
        """Yield the backup in parts. An empty backup has one empty part."""
        random = self._random
        known = [f"k{number}{end}" for number in range(self._clients.world.settings.keys) for end in ("", "/a", "/b")]
        keys = sorted(random.sample(known, random.randint(0, min(MAX_KEYS, len(known)))))
        size = random.randint(1, MAX_PART_KEYS)
        for begin in range(0, len(keys) or 1, size):
            value = self._clients.new_value()
            yield tuple((key, value, random.choice(_TTLS_MS)) for key in keys[begin : begin + size])
