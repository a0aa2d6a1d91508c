"""Takes snapshots, sends them to followers, and decides how much of the log to keep.

Begin with ``snapshots``, which takes them. ``snapshot_transfer`` sends and receives them, and
``log_retention`` keeps the entries that a follower may still need.
"""
