"""Faults of processes and their clocks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.sim.fault_kinds.targets import Undo, not_injected, target_of

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.run import Run


def kill(run: Run, fault: Fault) -> Undo:
    """Kill a process (SIGKILL), and start it again."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    run.world.kill(process.node_id)
    return lambda: run.start(process.node_id)


def power(run: Run, fault: Fault) -> Undo:
    """Cut the power of one machine."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    run.world.cut_power(process.node_id)
    return lambda: run.start(process.node_id)


def kill_all(run: Run, fault: Fault) -> Undo:
    """Kill all processes at once."""
    for process in run.world.up:
        run.world.kill(process.node_id)
    return run.start_all


def blackout(run: Run, fault: Fault) -> Undo:
    """Cut the power of all machines at once."""
    for process in run.world.up:
        run.world.cut_power(process.node_id)
    return run.start_all


def crash_point(run: Run, fault: Fault) -> Undo:
    """Kill a process during one of its next file operations."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    process.disk.crash_after(int(fault.amount * 40))
    return lambda: run.start(process.node_id)


def stop(run: Run, fault: Fault) -> Undo:
    """Stop a process (SIGSTOP), and continue it (SIGCONT)."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    process.stop_acting()
    return process.act_again


def end_gracefully(run: Run, fault: Fault) -> Undo:
    """Shut a node down (SIGTERM). It hands over its leadership first, and lets the requests of programs finish."""
    process = target_of(run, fault)
    if process is None:
        return not_injected

    def ended(_: object) -> None:
        if process.is_up:
            run.world.clock.call_in(0, lambda: process.is_up and run.world.kill(process.node_id))

    def stop(_: object) -> None:
        process.runner.stop()
        process.storage.close()

    def terminate() -> None:
        if process.port is None:
            stopped = process.runner.hand_over()
        else:
            process.port.close()
            stopped = process.runner.hand_over().addCallback(lambda _: process.port.shut_down())
        stopped.addCallback(stop)
        run.world.expect_response(process, stopped)
        stopped.addBoth(ended)

    process.run("terminate", terminate)
    return lambda: run.restart(process.node_id)


def leap(run: Run, fault: Fault) -> Undo:
    """Let a clock leap by up to 2 s."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    process.clock.leap(fault.amount * 2)
    run.world.leaped_s += fault.amount * 2
    return None
