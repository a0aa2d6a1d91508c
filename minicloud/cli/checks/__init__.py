"""Checks what the user is about to do: previews, confirmations, warnings and hints.

Begin with ``confirmation``, which previews the changes of a command, asks the user, and writes
them. ``history_rules`` and ``retention_typos`` warn before a change that cannot be undone, and
``undo_check`` warns after it. ``did_you_mean`` suggests other names when a command finds nothing.
``optional_requests`` and ``token_probes`` send the extra requests that these checks need.
"""
