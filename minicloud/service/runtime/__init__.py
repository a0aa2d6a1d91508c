"""Measures and tunes the process of a node: its event loop, memory, files and signals."""
