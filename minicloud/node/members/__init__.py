"""Adds, moves, promotes and removes members, and transfers the leadership.

Begin with ``membership``, which decides on a change. ``configuration_changes`` takes the change
through consensus, and ``transfers`` hands over the leadership.
"""
