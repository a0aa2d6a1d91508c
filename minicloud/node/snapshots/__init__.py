"""Takes snapshots, sends them to followers, and decides how much of the log to keep."""
