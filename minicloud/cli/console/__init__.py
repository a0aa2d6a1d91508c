"""Reads what the user types on a terminal, above all on Windows."""
