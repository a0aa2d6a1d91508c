"""``lock``: runs a program while holding a lock."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

import click

from minicloud.cli import output
from minicloud.cli.completion import suggest_keys
from minicloud.cli.group import CommandWithProgram, cli
from minicloud.cli.keys import FENCE_VARIABLE, check_key
from minicloud.cli.options import collect, duration, shared_options
from minicloud.text import printable

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from minicloud.cli.session import Session
    from minicloud.client.locks import LockState

CLEAN_UP_S = 5.0
"""How long a program may clean up after its lock is lost, in seconds. Kept short, because another client may already hold the lock."""


@cli.command(cls=CommandWithProgram, short_help="Run a program while holding a lock.")
@click.argument("name", callback=check_key, shell_complete=suggest_keys)
@click.option(
    "--ttl",
    type=duration("1s", "24h"),
    default=10.0,
    metavar="TIME",
    help="If this machine dies, the lock expires after this time.  [default: 10s]",
)
@click.option(
    "--wait", "wait_s", type=duration("0s", "87600h"), metavar="TIME", help="How long to wait.  [default: forever]"
)
@shared_options
@click.pass_context
def lock(ctx: click.Context, name: str, ttl: float, wait_s: float | None, program: list[str]) -> int:
    """Run CMD while holding the lock NAME. The exit status is that of CMD, or 4 if another client holds the lock for too long.

    The lock is a key, and is renewed until CMD ends. If the lock is lost or cloudctl is killed, CMD and its child processes are ended.
    If they still try to write with cloudctl (put, delete, add, txn, import), that write fails.

    \b
    cloudctl lock deploy -- ./deploy.sh
    cloudctl lock nightly --wait 0s -- ./backup.sh
    """
    if not program:
        raise click.UsageError("give the command to run after --, as in: cloudctl lock deploy -- ./deploy.sh")
    from minicloud.cli import session
    from minicloud.client import LockTaken, OutcomeUnknown, Unavailable
    from minicloud.client.routing import LONGEST_PAUSE_S, SILENCE_S

    options = collect(ctx)

    async def hold(running: Session) -> int:
        client = running.new_client()
        started_at = running.reactor.seconds()
        first_try_s = min(options.timeout_s, max(wait_s or inf, SILENCE_S + LONGEST_PAUSE_S))
        held = client.with_timeout(first_try_s).lock(name, ttl, timeout_s=0.0)
        try:
            await _acquire(running, held)
        except (LockTaken, Unavailable, OutcomeUnknown) as error:
            if wait_s == 0 or (isinstance(error, Unavailable) and not error.timed_out):
                raise
            left_s = inf if wait_s is None else started_at + wait_s - running.reactor.seconds()
            if not isinstance(error, LockTaken):
                if left_s <= 0:
                    raise
                output.write_message(f"Waiting for {printable(name)}: the cluster does not respond.")
            elif not error.is_permanent:  # Otherwise, the client logs a warning.
                output.write_message(f"Waiting for {printable(name)}: another client holds it.")
            held = client.lock(name, ttl, timeout_s=left_s)
            await _acquire(running, held)
        return await _run(running, held, program)

    return session.run(options, hold)


async def _acquire(running: Session, lock: LockState) -> None:
    """Take the lock. If cloudctl is interrupted meanwhile, leave the queue, and release the lock if it has just come."""
    from twisted.internet.defer import Deferred

    acquiring = Deferred.fromCoroutine(lock.acquire())
    ended: Deferred[None] = Deferred()

    def end(_reason: object = None) -> None:
        if not ended.called:
            ended.callback(None)

    def give_up() -> Deferred[None]:
        if not ended.called:
            acquiring.cancel()
        return ended

    running.reactor.addSystemEventTrigger("before", "shutdown", give_up)
    running.interrupted_twice.addCallback(end)
    try:
        await acquiring
    finally:
        end()


async def _run(running: Session, lock: LockState, program: list[str]) -> int:
    """Run the program, renewing the lock meanwhile. Return the exit status. Raises LockLost."""
    from twisted.internet.defer import CancelledError, Deferred

    from minicloud.cli.programs import Job
    from minicloud.client import LockLost

    try:
        job = Job(program, {FENCE_VARIABLE: lock.fence})
    except click.ClickException:
        await lock.release()
        raise
    finished: Deferred[None] = Deferred()
    losses: list[Failure] = []

    def end() -> Deferred[None]:
        if not finished.called:
            job.end()
            running.reactor.callLater(CLEAN_UP_S, job.end, force=True)
        return finished

    def lose(failure: Failure) -> None:
        if not failure.check(CancelledError):
            losses.append(failure)
            end()

    running.reactor.addSystemEventTrigger("before", "shutdown", end)
    running.interrupted_twice.addCallback(lambda _: job.end(force=True))
    keeping = Deferred.fromCoroutine(lock.keep()).addErrback(lose)
    try:
        status: int = await running.in_thread(job.wait)
        job.release()
        if losses:
            try:
                losses[0].raiseException()
            except LockLost as error:
                reason = f" ({error.__cause__})" if error.__cause__ else ""
                raise LockLost(f"The lock was lost{reason}; the command was ended.") from error
        keeping.cancel()
        await lock.release()
        return status
    finally:
        finished.callback(None)
