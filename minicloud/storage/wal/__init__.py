"""The write-ahead log: the entries of the Raft log, in a series of segment files."""
