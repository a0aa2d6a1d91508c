"""Decides whether there is space for a write in the store, in the history and on the disks.

Begin with ``quota``, which makes the decision. ``store_limit``, ``history_limit`` and
``cluster_disks`` know the limits, and ``priority`` lists the commands that may use the reserves.
"""
