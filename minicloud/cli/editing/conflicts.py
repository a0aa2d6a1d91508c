"""Tells the user which keys of an unwritten edit somebody else has changed meanwhile.

``hiding`` has the options of ``edit`` that hide values. The suggested ``history`` repeats them.
"""

from __future__ import annotations

from collections.abc import Sequence

from minicloud.cli.display import output
from minicloud.cli.display.suggestions import quoted, suggested_command
from minicloud.cli.editing.draft_file import DraftFile
from minicloud.cli.editing.drafts import Changes, Draft
from minicloud.cli.invocation import Invocation
from minicloud.cli.reactor_thread import each, wait


def hint_at_changed_value(ctl: Invocation, file: DraftFile, hiding: Sequence[str]) -> str:
    """Tell the user of a colleague's write, and suggest a ``put`` that replaces only that write."""
    from minicloud.client import ClientError

    (key,) = file.draft.values
    try:
        found = wait(ctl.client.get(key, None))
    except ClientError:
        return ""
    revision = 0 if found is None else found.revision
    if revision == file.draft.revisions[key]:
        return ""
    file.note_revisions({key: revision})
    return _hint_at_colleague([key], suggested_command(quoted("history", "--diff", *hiding), operands=[key]))


def hint_at_changed_keys(ctl: Invocation, draft: Draft, kept: Changes, hiding: Sequence[str]) -> str:
    """Name those keys of a folder's kept changes that others have changed.

    The suggested merge replaces those values, and its preview does not show a masked one.
    """
    from minicloud.client import ClientError

    if not kept or not draft.prefix:  # The ``put`` for a single value has a condition.
        return ""
    history = suggested_command(quoted("history", "--prefix", draft.prefix, "--diff", *hiding))
    try:
        overtaken = _overtaken_keys(ctl, draft, kept)
    except (ClientError, KeyboardInterrupt):
        return f"others may have changed your keys meanwhile. Before you continue, run '{history}'"
    return _hint_at_colleague(overtaken, history) if overtaken else ""


def _overtaken_keys(ctl: Invocation, draft: Draft, kept: Changes) -> list[str]:
    seen = draft.seen_revisions(kept)
    revisions = dict.fromkeys(seen, 0)
    values = {}
    for page in each(ctl.client.pages(draft.prefix)):
        for item in page.items:
            if (name := item.key.removeprefix(draft.prefix)) in seen:
                revisions[name] = item.revision
                values[name] = item.value
    changed = [name for name in seen if revisions[name] != seen[name]]
    # If a key already has the user's value, the change may be our own write, whose response was
    # lost.
    return [draft.prefix + name for name in changed if values.get(name) != kept.values.get(name)]


def _hint_at_colleague(keys: Sequence[str], history: str) -> str:
    return (
        f"somebody has changed {output.named_keys(keys)}, and your changes would replace theirs. "
        f"To see theirs first, run '{history}'"
    )
