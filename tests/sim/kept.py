"""Plans that once found a bug. They are stored as data, because the plan of a seed changes whenever the drawing of plans changes."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from attrs import asdict, frozen

from tests.sim.plan import Fault, Plan, Request
from tests.sim.settings import SimSettings

FOLDER = Path(__file__).parent / "kept"


@frozen
class Kept:
    """A plan, and the reason to keep it."""

    story: str
    """The bug, and its effect in this plan."""
    plan: Plan


def to_json(plan: Plan, story: str) -> str:
    """Return the JSON that ``load`` reads."""
    return _laid_out({"story": story, "plan": asdict(plan)}) + "\n"


def _laid_out(content: Any, depth: int = 0) -> str:
    """Return JSON with one line for the settings, and one for each fault and request."""
    if isinstance(content, dict) and depth < 2:
        lines = [f"{json.dumps(name)}: {_laid_out(value, depth + 1)}" for name, value in content.items()]
        ends = "{}"
    elif isinstance(content, list | tuple) and content:
        lines = [json.dumps(item) for item in content]
        ends = "[]"
    else:
        return json.dumps(content)
    return ends[0] + ",".join(f"\n{' ' * (depth + 1)}{line}" for line in lines) + f"\n{' ' * depth}{ends[1]}"


def load(path: Path) -> Kept:
    """Load a plan."""
    content: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
    plan = content["plan"]
    settings = plan["settings"]
    settings["election_timeout_ms"] = tuple(settings["election_timeout_ms"])
    settings["store_limits"] = tuple(map(tuple, settings.get("store_limits", ())))
    return Kept(
        content["story"],
        Plan(
            plan["seed"],
            SimSettings(**settings),
            tuple(Fault(**fault) for fault in plan["faults"]),
            tuple(Request(**request) for request in plan["requests"]),
            plan["length_s"],
        ),
    )


def all_kept() -> list[Path]:
    """Return the files of all these plans, sorted by name."""
    return sorted(FOLDER.glob("*.json"))
