"""Read consistency, for single keys and listings."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import ClassVar

from attrs import frozen
from twisted.python.failure import Failure

from minicloud.http.messages import Request, Result
from minicloud.web.node_interface import NodeInterface
from minicloud.web.options import FLAG, REVISION, ClusterOptions, one_of, option
from minicloud.web.problems import CLUSTER_PROBLEMS, bad_parameter


@frozen
class ReadOptions(ClusterOptions):
    """The options of all reads: how new the state must be. By default, a read is linearizable."""

    problems: ClassVar = (*CLUSTER_PROBLEMS, "504 read_timeout")

    stale: bool = option(FLAG, "Read this node's local state, which may be outdated.", False)
    consistency: bool | None = option(
        one_of(linearizable=False, stale=True),
        "`linearizable` is the default. `consistency=stale` is the same as `?stale`.",
        None,
    )
    min_revision: int | None = option(
        REVISION, "Wait until this node has this revision, without asking the leader.", None
    )

    def __attrs_post_init__(self) -> None:
        if self.stale and self.consistency is False:
            raise bad_parameter("stale and consistency=linearizable cannot be combined")
        if self.min_revision is not None and (self.stale or self.consistency is not None):
            raise bad_parameter("min_revision cannot be combined with stale or consistency")
        if self.consistency:
            object.__setattr__(self, "stale", True)  # the instance is already frozen

    def at_least(self, revision: int) -> ReadOptions:
        """Return options that wait until this node has applied ``revision``, without asking the leader."""
        return ReadOptions(min_revision=max(revision, self.min_revision or 0), timeout_s=self.timeout_s)


def read(node: NodeInterface, request: Request, options: ReadOptions, respond: Callable[[bytes], Result]) -> Result:
    """Respond from the node's store as soon as it is consistent enough.

    ``respond(header_lines)`` builds the response. It may read the store at once or later.
    For a stale read, ``header_lines`` contains ``Minicloud-Last-Contact-Ms``, if that time is known. Otherwise it is empty.

    Fails with the errors of the node's ``begin_read`` and ``wait_applied``.
    """
    if options.stale:
        return respond(_age_lines(node))
    if options.min_revision is not None:
        return node.wait_applied(options.min_revision, options.timeout_s).addCallback(lambda _: respond(b""))
    return node.begin_read(options.timeout_s, partial(request.resume, _finish, respond))


def _finish(respond: Callable[[bytes], Result], error: Exception | None) -> Result:
    return respond(b"") if error is None else Failure(error)


def _age_lines(node: NodeInterface) -> bytes:
    last_contact_ms = node.last_contact_ms
    return b"" if last_contact_ms is None else b"Minicloud-Last-Contact-Ms: %d\r\n" % last_contact_ms
