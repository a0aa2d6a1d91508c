"""Backup files. ``format`` describes them, and ``full`` adds the tokens and the history's rules."""
