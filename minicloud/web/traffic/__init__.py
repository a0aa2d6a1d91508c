"""Finds out who keeps a node busy, for ``GET /top``."""
