"""Helpers that depend on the operating system: clocks, files, ports and scheduling."""
