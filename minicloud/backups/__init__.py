"""Reads and checks backup files.

``format`` defines the file format. ``full`` defines what a whole backup has in addition: the
tokens, and the retention rules of the key history.
"""
