"""Adds, moves, promotes and removes members, and transfers the leadership."""
