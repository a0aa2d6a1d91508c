"""The write-ahead log: the entries of the Raft log, in a series of segment files.

Begin with ``segment``, which defines the format of a file. ``log_reader`` reads all segments at the
start, and ``log`` appends to them afterwards. ``terms`` remembers the term of each entry.
"""
