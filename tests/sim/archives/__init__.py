"""Checks ``cloudctl audit`` against the truth of random histories that the real writer has written.

A *story* is a list of steps, such as "n2 crashes" or "copy n1". ``stories`` draws one from a seed,
``world`` plays it and remembers what has really happened, and ``rules`` compares that with the
answer from the archive. Consensus is not simulated: the cluster is just a list of log entries.
"""
