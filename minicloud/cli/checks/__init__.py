"""Checks what the user is about to do: previews, confirmations, warnings and hints."""
