"""Finds the author and the note of a write. The history of the keys records both.

An attribution also carries the request's token to the leader's check in
``node.writes.revocations``. So each change that a route proposes needs an attribution from this
module, even if only administrators may use that route.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from minicloud.common.authors import ADMINISTRATOR, ANONYMOUS
from minicloud.common.limits import MAX_NOTE_CHARACTERS, TOKEN_NAME_CHARACTER
from minicloud.http.problems import Code
from minicloud.kv.history.versions import UNATTRIBUTED, Attribution
from minicloud.node.writes.revocations import ByToken
from minicloud.web.options import OptionKind, matching, percent_decode
from minicloud.web.rights import check_command_rights
from minicloud.web.routing import Header

if TYPE_CHECKING:
    from minicloud.web.request import KvRequest
    from minicloud.web.site import Site

# Each route that changes permanent keys or tokens declares this header.
NOTE = Header(
    "Minicloud-Note",
    f"Why this change is made, for the history and the audit log: up to {MAX_NOTE_CHARACTERS} characters, "
    "as percent-encoded UTF-8.",
    "(?:[^%]|%[0-9A-Fa-f]{2})*",
    (),
)

_ADMINISTRATOR = Attribution(ADMINISTRATOR)
_ANONYMOUS = Attribution(ANONYMOUS)

_AUTHOR_PATTERN = "|".join([TOKEN_NAME_CHARACTER + "{1,64}", re.escape(ADMINISTRATOR), re.escape(ANONYMOUS)])

# The type of a query parameter that names an author.
AUTHOR = OptionKind(
    f"the name of a token, {ADMINISTRATOR} or {ANONYMOUS}",
    lambda text: text if re.fullmatch(_AUTHOR_PATTERN, text) else None,
    matching(_AUTHOR_PATTERN, examples=["deploy"]),
)


def attribution_of(site: Site, request: KvRequest[Any]) -> Attribution:
    """Call this just before proposing the command: it marks the request as submitted.

    Raises Problem (400).
    """
    request.is_submitted = True
    attribution = _ADMINISTRATOR if site.settings.auth_token else _ANONYMOUS
    if request.token is not None:
        attribution = ByToken(request.token.name, token=request.token, check=check_command_rights)
    if b"minicloud-note" not in request.headers:
        return attribution
    return replace(attribution, note=_note(request.headers[b"minicloud-note"]))


def lock_attribution_of(request: KvRequest[Any]) -> Attribution:
    """Like :func:`attribution_of`, for the commands of locks, which record no author."""
    request.is_submitted = True
    return UNATTRIBUTED if request.token is None else ByToken(token=request.token, check=check_command_rights)


def _note(raw: bytes) -> str:
    note = None
    decoded = percent_decode(raw)
    with suppress(UnicodeDecodeError):
        note = None if decoded is None else decoded.decode("utf-8")
    if note is None:
        raise Code.BAD_REQUEST("Minicloud-Note: expected percent-encoded UTF-8. Write a percent sign as %25.")
    if len(note) > MAX_NOTE_CHARACTERS:
        raise Code.BAD_REQUEST(f"Minicloud-Note: a note has at most {MAX_NOTE_CHARACTERS} characters, not {len(note)}.")
    return note
