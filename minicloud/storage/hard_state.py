"""``hard_state``: the term and the vote (paper, figure 2, "Persistent state on all servers")."""

from __future__ import annotations

import json

from minicloud.raft.entries import HardState
from minicloud.storage.errors import RECOVER_ADVICE, Damaged
from minicloud.storage.frames import only_payload, with_one_frame
from minicloud.storage.fs.atomic_files import replace_atomically
from minicloud.storage.fs.files import Files, read_all

HARD_STATE_FILE = "hard_state"
_KIND = "hardstate"


def encode_hard_state(hard_state: HardState) -> bytes:
    fields = {"current_term": hard_state.current_term, "voted_for": hard_state.voted_for}
    return with_one_frame(_KIND, json.dumps(fields).encode("ascii"))


def decode_hard_state(data: bytes, file: str) -> HardState:
    """Raises Damaged or UnsupportedFormat."""
    fields = json.loads(only_payload(data, _KIND, file))
    return HardState(current_term=fields["current_term"], voted_for=fields["voted_for"])


def read_hard_state(files: Files) -> HardState:
    """Raises Damaged if the term and the vote are missing or differ from what was written.

    Without them, a node could vote twice. Raises UnsupportedFormat if a later version wrote them.
    """
    file = files.describe(HARD_STATE_FILE)
    try:
        return decode_hard_state(read_all(files, HARD_STATE_FILE), file)
    except FileNotFoundError:
        raise Damaged(file, 0, "it is missing", RECOVER_ADVICE) from None
    except Damaged as damage:
        raise damage.advising(RECOVER_ADVICE) from None


def write_hard_state(files: Files, hard_state: HardState) -> None:
    """The write is atomic, see ``replace_atomically``."""
    replace_atomically(files, HARD_STATE_FILE, encode_hard_state(hard_state))
