"""Helpers that depend on the operating system: clocks, files, ports and scheduling.

Each module stands by itself. The most widely used are ``clock``, the clock of nodes and clients,
and ``private_files``, which writes files that contain secrets.
"""
