"""Helpers that depend on the operating system: clocks, files, ports and scheduling.

Each module stands by itself. For example, ``clock`` is the clock of nodes and clients, and
``private_files`` writes files that contain secrets.
"""
