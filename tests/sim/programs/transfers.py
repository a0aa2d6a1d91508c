"""Programs that import and export keys."""

from __future__ import annotations

import json
from base64 import b64decode
from collections import Counter

from tests.sim.programs.log import values_of
from tests.sim.programs.program import COUNTS_ONCE, PREFIX, UPLOAD_S, MethodCall, Program, expect

IMPORTED_KEYS = (1, 5)
"""From one batch to three."""


async def import_keys(program: Program) -> None:
    """Import a few keys, with either method. However often the client sends them, each is written once."""
    count = program.random.randint(*IMPORTED_KEYS)
    values = {f"{PREFIX}k{number}": program.new_value() for number in range(count)}
    lines = "".join(json.dumps({"key": key, "value": value.decode()}) + "\n" for key, value in values.items()).encode()
    is_detailed = program.random.random() < 0.5
    send = program.kv.import_detailed if is_detailed else program.kv.import_lines
    call = await program.write(
        f"import {count} keys", lambda note: send(lines, note=note), extra_s=UPLOAD_S, has_steps=True
    )
    program.fleet.final_checks.append(lambda: _check_no_key_twice(program, call))
    if call.has_failed:
        return
    batches = program.log.effects_of(call.note)
    expect(call, {key: value for batch in batches for key, value in batch.changes.items()}, values)
    expect(call, call.result.written if is_detailed else call.result, count)
    if is_detailed:
        expect(call, list(call.result.revisions), [batch.revision for batch in batches])
    if len(batches) > 1:
        program.fleet.world.reached.add("imports of several batches")


def _check_no_key_twice(program: Program, call: MethodCall) -> None:
    writes = Counter(key for batch in program.log.effects_of(call.note) for key in batch.changes)
    expect(call, [key for key, count in writes.items() if count > 1], [], COUNTS_ONCE)


async def export_keys(program: Program) -> None:
    """Export the keys. They must all be of one revision, and none may be missing."""
    call = await program.download("export", program.kv.export(PREFIX))
    if call.has_failed:
        return
    lines = [json.loads(line) for line in call.result.splitlines()]
    exported = [(line["key"], _value_of(line)) for line in lines]
    program.expect_sometime(call, lambda state: sorted(values_of(state, PREFIX).items()) == exported)
    program.note_listing(len(exported))


def _value_of(line: dict[str, str]) -> bytes:
    return line["value"].encode() if "value" in line else b64decode(line["value_base64"])
