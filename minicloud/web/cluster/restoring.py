"""``POST /raft/restore``: replaces all keys by those of a backup.

The leader checks the backup as it arrives, and proposes the keys in batches. Every member stages the keys: it collects them outside its
store. If the backup's checksum is right, the staged keys replace the store.

A follower that receives this request streams the body to the leader.
"""

from __future__ import annotations

import secrets

import msgspec
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from minicloud.backups import IF_RESAVED, NDJSON_TYPE, BadBackup
from minicloud.http.messages import Problem, Response, Result, json_response, overloaded
from minicloud.kv.commands import Abandon, Restore, RestoreDone, Stage, StageDone
from minicloud.node.errors import NodeError
from minicloud.web.bodies import require_type
from minicloud.web.cluster.backup import BackupKeys
from minicloud.web.keys.lines import BodyLines
from minicloud.web.limits import MAX_IMPORTS
from minicloud.web.options import ClusterOptions
from minicloud.web.problems import CHANGE_PROBLEMS, rejected
from minicloud.web.request import KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services


class RestoreDocument(msgspec.Struct):
    """Body of the response to a restore."""

    restored: int
    revision: int


class _RestoreRequest:
    """One restore, running on the leader."""

    def __init__(self, site: Services, request: KvRequest, timeout_s: float) -> None:
        self._site = site
        self._timeout_s = timeout_s
        self._id = secrets.token_hex(8)
        self._keys = BackupKeys()
        self._lines = BodyLines(request, self._keys.max_line_bytes)
        self._staged = 0

    async def run(self) -> Response:
        """Read the whole backup, then replace the store. Raises Problem or NodeError.

        If this raises ProposalUnresolved, the store may or may not have been replaced.
        """
        self._site.imports += 1
        try:
            await self._stage_all()
            outcome = await self._site.node.propose(Restore(self._id, self._staged), self._timeout_s)
            if not isinstance(outcome, RestoreDone):
                raise rejected(outcome)
        except Exception:  # includes a client disconnect
            self._site.node.propose(Abandon(self._id), self._timeout_s).addErrback(_ignore_node_error)
            raise
        finally:
            self._lines.close()
            self._site.imports -= 1
        return json_response(RestoreDocument(outcome.restored, outcome.revision))

    async def _stage_all(self) -> None:
        """Stage all keys. Raises Problem if the body is not a complete backup."""
        try:
            while batch := await self._lines.next_batch():
                if puts := self._keys.add(batch):
                    await self._stage(puts)
            self._keys.finish()
        except BadBackup as error:
            detail = f"The backup is damaged at {error}. Nothing was changed."
            if self._lines.recoder.is_resaved:
                detail += f" {IF_RESAVED}"
            raise Problem(400, "bad_backup", "Damaged backup", detail, extra={"line": error.line}) from None
        if not self._staged:
            await self._stage([])

    async def _stage(self, puts: list[tuple[str, bytes, int]]) -> None:
        outcome = await self._site.node.propose(Stage(self._id, self._staged, tuple(puts)), self._timeout_s)
        if not isinstance(outcome, StageDone):
            raise rejected(outcome)
        self._staged += len(puts)


def _ignore_node_error(failure: Failure) -> None:
    """Ignore a NodeError from proposing Abandon. The leader drops the staged keys anyway, after a timeout."""
    failure.trap(NodeError)


def _begin(site: Services, request: KvRequest) -> None:
    require_type(request, NDJSON_TYPE)
    if site.imports >= MAX_IMPORTS:
        raise overloaded(f"{MAX_IMPORTS} imports are in progress on this node; try again, or ask another node.")
    # If this process was just paused, the request may be old and could overwrite newer writes.
    site.node.check_age()
    # Setting on_body makes the server stream the body. The route's function replaces this placeholder before the first piece arrives.
    request.on_body = request.add_to_body


@route(
    "POST",
    "/raft/restore",
    Access.WRITER,
    options=ClusterOptions,
    body=NDJSON_TYPE.encode("ascii"),
    returns=RestoreDocument,
    otherwise=(
        "400 bad_backup",
        "409 restore_lost",
        "415 unsupported_media_type",
        *CHANGE_PROBLEMS,
        "507 store_full",
    ),
    begin=_begin,
)
def raft_restore(site: Services, request: KvRequest) -> Result:
    """Replace all keys by those of a backup."""
    timeout_s = request.options.timeout_s
    forwarded = site.forwarder.forward_stream(request, timeout_s)
    return forwarded or Deferred.fromCoroutine(_RestoreRequest(site, request, timeout_s).run())
