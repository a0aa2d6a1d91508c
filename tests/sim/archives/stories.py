"""Draws a story from a seed, checks it, and shrinks one that fails."""

from __future__ import annotations

from random import Random
from typing import NamedTuple

from attrs import evolve, frozen

from tests.sim.archives.rules import check_archive
from tests.sim.archives.world import DAY_MS, HOUR_MS, MINUTE_MS, World
from tests.sim.shrink import fewer
from tests.sim.violation import Violation

EVERYDAY_STEPS = {
    "read": 6,
    "put": 3,
    "put_many": 1,
    "create_or_revoke_token": 2,
    "use_a_revision": 1,
    "copy": 3,
    "copy_all": 1,
    "start": 2,
}
"""Each name is a method of World, and each number is its weight."""

FAULTS = (
    {"stop": 2, "restart": 2},
    {"crash": 2},
    {"run_without_audit_log": 2, "restart": 3},
    {"set_clock": 4},
    {"remove": 2, "add_again": 2},
    {"lose_machine": 3},
    {"lose_data_directory": 2},
    {"lose_audit_directory": 2},
    {"take_image": 3, "restore_image": 3},
    {"take_image_of_all": 2, "restore_image_of_all": 2},
    {"lose_rotated_accesses": 3},
    {"lose_rotated_changes": 3},
    {"damage_a_line": 3},
)
"""A story has only a few kinds of faults, so that they meet, and so that many archives are complete."""

PAUSES_MS = (MINUTE_MS, MINUTE_MS, 2 * HOUR_MS, DAY_MS)

SMALL_LOG_BYTES = 5000
"""With this limit, a file is rotated after about five lines, and the node deletes old files."""


class Step(NamedTuple):
    kind: str
    node: int
    pause_ms: int
    seed: int
    """For the step's own choices, which thus stay the same while the story shrinks."""


@frozen
class Story:
    size: int
    max_bytes: int | None
    copies_last_access: bool
    steps: tuple[Step, ...]

    def play(self) -> World:
        world = World(self.size, self.max_bytes, copies_last_access=self.copies_last_access)
        world.begin()
        for step in self.steps:
            world.play(*step)
        return world

    def violation(self) -> Violation | None:
        try:
            check_archive(self.play())
        except Violation as violation:
            return violation
        return None

    def shrunk(self) -> Story:
        """Return a short story that breaks the same rule."""
        rule = self.violation().invariant

        def still_fails(steps) -> bool:
            found = evolve(self, steps=tuple(steps)).violation()
            return found is not None and found.invariant == rule

        return evolve(self, steps=fewer(self.steps, still_fails))

    def __str__(self) -> str:
        lines = [f"{self.size} nodes, audit_max_bytes {self.max_bytes}, last-access copied: {self.copies_last_access}"]
        for step in self.steps:
            lines.append(f"  {step.pause_ms // MINUTE_MS:4} min later: {step.kind} (n{step.node % self.size + 1})")
        return "\n".join(lines)


def story_of(seed: int) -> Story:
    random = Random(seed)
    weights = dict(EVERYDAY_STEPS)
    for faults in random.sample(FAULTS, random.randint(1, 5)):
        weights |= faults
    kinds = random.choices(list(weights), list(weights.values()), k=random.randint(8, 30))
    if random.random() < 0.9:
        kinds.append("copy_all")
    # Most steps concern one node, so that its faults meet.
    steps = [
        Step(kind, random.choice((0, 0, 0, 0, 1, 2)), random.choice(PAUSES_MS), random.getrandbits(32))
        for kind in kinds
    ]
    max_bytes = random.choice((None, None, SMALL_LOG_BYTES))
    return Story(random.choice((1, 2, 2, 2, 3)), max_bytes, random.random() < 0.8, tuple(steps))


def failure_of(seed: int) -> str | None:
    """Return the short story of a seed that fails, and what is wrong with its answer."""
    story = story_of(seed)
    if story.violation() is None:
        return None
    story = story.shrunk()
    return f"seed {seed}: {story}\n{story.violation()}"
