"""Limits the requests of one kind that last long, such as watches or exports."""

from __future__ import annotations

from minicloud.http.messages import Request
from minicloud.http.problems import Code


class Places:
    """Room for ``limit`` requests. A request keeps its place until its response or its stream has ended, or its client is gone.

    ``what`` explains a refusal, after the number of requests.
    """

    def __init__(self, limit: float, what: str) -> None:
        self.limit = int(limit)
        self._what = what
        self._holders: set[Request] = set()

    def __len__(self) -> int:
        return len(self._holders)

    def take(self, request: Request, may_exceed: bool = False) -> None:
        """Give a request a place. Raises Problem (503)."""
        if len(self) >= self.limit and not may_exceed:
            raise Code.OVERLOADED(f"{len(self)} {self._what}")
        self._holders.add(request)
        request.on_end += (self.release,)

    def release(self, request: Request) -> None:
        """Free the place of a request, if it has one."""
        self._holders.discard(request)
