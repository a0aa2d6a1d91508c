"""Small helpers and definitions that several packages share. They import from no other package.

Each module stands by itself. ``limits``, ``keys`` and ``status`` define what nodes and clients must
agree on. ``system`` has the helpers that depend on the operating system, and ``tls`` has TLS.
"""
