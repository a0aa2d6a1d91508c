"""Stops all use of the disk after its first failure."""

from __future__ import annotations

from types import TracebackType

from minicloud.storage.errors import StorageFailed


class FailStop:
    """Guards every use of the disk: ``with fail_stop: …``.

    The first OSError in the block becomes StorageFailed, and every later use raises StorageFailed,
    too. A failed sync is not retried: the system may have dropped the data that it could not write,
    and would then report the next sync as a success (Rebello et al., "Can Applications Recover from
    fsync Failures?", USENIX ATC 2020).
    """

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self.failure: StorageFailed | None = None  # The first failure.

    def __enter__(self) -> None:
        if self.failure is not None:
            raise StorageFailed(f"{self.failure}; the node no longer uses the disk") from self.failure

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if isinstance(error, OSError):
            self.failure = StorageFailed(f"data directory {self._folder}: {error}")
            raise self.failure from error
