"""Reads and checks backup files.

``format`` defines the file format. ``full`` defines what ``backup --all`` saves in addition: the
tokens, and the retention rules of the key history.
"""
