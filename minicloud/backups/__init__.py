"""Backup files: their ``format``, and what a ``full`` one has besides the keys."""
