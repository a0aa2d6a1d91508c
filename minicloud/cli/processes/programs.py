"""Starts the programs of ``run``, ``watch`` and ``lock``, and the nodes of ``dev``.

A thread waits for each program, because Twisted's ``spawnProcess`` needs an extra package on
Windows.

``Tethered`` starts a program that cannot outlive this process, even if this process is killed. No
signal handler runs after SIGKILL, so something else must end the program: a watchdog process on
POSIX systems, and the kernel on Windows. Linux's PR_SET_PDEATHSIG is not enough, because it misses
the program's own children.

The watchdog kills only a process group. That is enough for a node of ``dev``. The processes of a
user's program may leave their group, so ``jobs`` tracks them with the ``keeper`` module instead.
"""

from __future__ import annotations

import ctypes
import errno
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

import click

from minicloud.cli.processes import batch_files

_Started = TypeVar("_Started")

_INTERPRETER_HINT = "If it is a script, put its interpreter before it."


def locate(program: Sequence[str]) -> list[str]:
    """Replace the program's name with its path. Raises click.UsageError if it cannot start."""
    # Windows would not find a script by its bare name, such as ``deploy`` for ``deploy.cmd``.
    name, *arguments = program
    path = shutil.which(name)
    if path is None:
        raise click.UsageError(_why_not_found(name))
    located = [path, *arguments]
    # Refuse an unsafe argument now, not after waiting for a lock or for a watch's first change.
    _command(located, os.environ)
    return located


def _why_not_found(name: str) -> str:
    if here := shutil.which(os.path.join(os.curdir, name)):
        return f"there is no program {name!r} on the PATH. For the one in this directory, write {here}"
    folders = [os.curdir] if os.path.dirname(name) else [os.curdir, *os.get_exec_path()]
    if any(os.path.isfile(os.path.join(folder, name)) for folder in folders):
        return f"cannot start {name!r}: the file is not executable. {_INTERPRETER_HINT}"
    return f"there is no program {name!r}"


def run(program: Sequence[str], environment: Mapping[str, str], stdin: bytes) -> int:
    process: subprocess.Popen[Any] = start(subprocess.Popen, program, environment, stdin=subprocess.PIPE)
    with process:
        process.communicate(stdin)
    return exit_status(process.returncode)


def start(
    how: Callable[..., _Started], program: Sequence[str], environment: Mapping[str, str], **options: Any
) -> _Started:
    """``how`` is ``Popen``, or takes the same arguments. Raises click.ClickException."""
    if sys.platform == "win32":
        environment = _last_of_each_name(environment)
    try:
        try:
            return how(_command(program, environment), env=environment, **options)
        except OSError as error:
            if error.errno != errno.ENOEXEC or sys.platform == "win32":
                raise
        return how(with_shell(program), env=environment, **options)
    except OSError as error:
        raise click.ClickException(f"cannot start {program[0]!r}: {error.strerror}. {_INTERPRETER_HINT}") from None


def _command(program: Sequence[str], environment: Mapping[str, str]) -> Sequence[str] | str:
    """Return the first argument for ``Popen``. Raises click.UsageError."""
    if sys.platform == "win32" and batch_files.is_batch_file(program[0]):
        return batch_files.command_line(program, environment)
    return program


def _last_of_each_name(environment: Mapping[str, str]) -> dict[str, str]:
    """Of names that differ only in case, keep the last.

    That way, the setting ``Host`` replaces an inherited ``HOST``. If we passed both, Windows could
    use either value.
    """
    spellings = {name.upper(): name for name in environment}
    return {name: environment[name] for name in spellings.values()}


def with_shell(program: Sequence[str]) -> list[str]:
    """We treat a file that the system cannot execute as a script without ``#!``.

    So does ``execvp``.
    """
    return ["/bin/sh", *program]


def exit_status(code: int) -> int:
    """Return the exit status as shells do: 128 + N if signal N ended the program."""
    return code if code >= 0 else 128 - code


if sys.platform == "win32":
    from ctypes import wintypes

    _CREATE_SUSPENDED = 0x4
    _BASIC_ACCOUNTING_INFORMATION = 1
    _EXTENDED_LIMIT_INFORMATION = 9
    _KILL_ON_JOB_CLOSE = 0x2000
    _PROCESS_ALL_ACCESS = 0x1FFFFF

    class _BasicLimits(ctypes.Structure):
        """JOBOBJECT_BASIC_LIMIT_INFORMATION."""

        _fields_ = (
            ("times", ctypes.c_int64 * 2),
            ("flags", wintypes.DWORD),
            ("working_set", ctypes.c_size_t * 2),
            ("processes", wintypes.DWORD),
            ("affinity", ctypes.c_size_t),
            ("scheduling", wintypes.DWORD * 2),
        )

    class _Limits(ctypes.Structure):
        """JOBOBJECT_EXTENDED_LIMIT_INFORMATION."""

        _fields_ = (("basic", _BasicLimits), ("io", ctypes.c_uint64 * 6), ("memory", ctypes.c_size_t * 4))

    class _Accounting(ctypes.Structure):
        """JOBOBJECT_BASIC_ACCOUNTING_INFORMATION."""

        _fields_ = (
            ("times", ctypes.c_int64 * 4),
            ("page_faults", wintypes.DWORD),
            ("total_processes", wintypes.DWORD),
            ("active_processes", wintypes.DWORD),
            ("terminated_processes", wintypes.DWORD),
        )

    _kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    _kernel.CreateJobObjectW.restype = wintypes.HANDLE
    _kernel.OpenProcess.restype = wintypes.HANDLE

    def _checked(result: int | None) -> int:
        if not result:
            raise ctypes.WinError(ctypes.get_last_error())
        return result

    class Tethered:
        """A program and its children in a job object. Windows kills them when our handle closes."""

        def __init__(self, program: Sequence[str], *, creationflags: int = 0, **options: Any) -> None:
            """Start the program. The options are those of ``subprocess.Popen``. Raises OSError."""
            # Start the process suspended, so that it cannot start children before it is in the job
            # object.
            self.process = subprocess.Popen(program, creationflags=creationflags | _CREATE_SUSPENDED, **options)
            try:
                self._job = wintypes.HANDLE(_checked(_kernel.CreateJobObjectW(None, None)))
                self._set_flags(_KILL_ON_JOB_CLOSE)
                handle = wintypes.HANDLE(_checked(_kernel.OpenProcess(_PROCESS_ALL_ACCESS, False, self.process.pid)))
                _checked(_kernel.AssignProcessToJobObject(self._job, handle))
            except OSError:
                self.process.kill()
                raise
            ctypes.WinDLL("ntdll").NtResumeProcess(handle)
            _kernel.CloseHandle(handle)

        def wait(self) -> int:
            return self.process.wait()

        def is_first_running(self) -> bool:
            return self.process.poll() is None

        def has_processes(self) -> bool:
            counts = _Accounting()
            size = ctypes.sizeof(counts)
            _kernel.QueryInformationJobObject(
                self._job, _BASIC_ACCOUNTING_INFORMATION, ctypes.byref(counts), size, None
            )
            return bool(counts.active_processes)

        def end(self, force: bool = False) -> None:
            """``force`` makes no difference: Windows has no signal that asks a process to exit."""
            self.kill()

        def kill(self) -> None:
            if self._job:
                _kernel.TerminateJobObject(self._job, 1)

        def release(self) -> None:
            """Allow any remaining processes to keep running after cloudctl exits."""
            if self._job:
                self._set_flags(0)
                _kernel.CloseHandle(self._job)
                self._job = wintypes.HANDLE()

        def _set_flags(self, flags: int) -> None:
            limits = _Limits(_BasicLimits(flags=flags))
            size = ctypes.sizeof(limits)
            _checked(
                _kernel.SetInformationJobObject(self._job, _EXTENDED_LIMIT_INFORMATION, ctypes.byref(limits), size)
            )

else:
    from minicloud.cli.processes.keeper import signal_group

    # The watchdog reads the id of a process group from stdin, and kills the group at end of file.
    # That happens when this process dies, because the system then closes our end of the pipe.
    _WATCHDOG = "import os, signal, sys; group = sys.stdin.read(); group and os.killpg(int(group), signal.SIGKILL)"

    class Tethered:
        """A program and its children, in a process group that a watchdog kills when we end."""

        def __init__(self, program: Sequence[str], **options: Any) -> None:
            """Start the program. The options are those of ``subprocess.Popen``. Raises OSError."""
            # The watchdog gets its own session, so that signals for our process group or from our
            # terminal do not end it.
            self._watchdog = subprocess.Popen(
                [sys.executable, "-I", "-S", "-c", _WATCHDOG],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
            assert self._watchdog.stdin is not None, "it is a pipe"
            pipe = self._watchdog.stdin.fileno()
            try:
                # The child sends its own id to the watchdog before the exec, because we could be
                # killed before Popen returns.
                self.process = subprocess.Popen(
                    program, process_group=0, preexec_fn=lambda: os.write(pipe, b"%d" % os.getpid()), **options
                )
            except OSError:
                self.release()
                raise

        def end(self, force: bool = False) -> None:
            """Send SIGTERM to the program's process group, or SIGKILL with ``force``."""
            # Send nothing after ``release``, because the group's id may have been reused by then.
            if self._watchdog.returncode is None:
                signal_group(self.process.pid, signal.SIGKILL if force else signal.SIGTERM)

        def release(self) -> None:
            """Stop the watchdog, so that remaining processes keep running after cloudctl exits."""
            with self._watchdog:  # closes the pipe, and waits
                self._watchdog.kill()
