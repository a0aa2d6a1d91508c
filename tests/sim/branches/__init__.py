"""Runs that visit the code that decides which cluster is real: ``--operations branches``.

A *branch* has the id and the secret of the simulated cluster, but a history of its own, because it
began with copied data folders. Its processes count as foreign, so clients and Raft's invariants
leave them out. Those invariants still notice if a branch changes the log of a real node.

================  ======================================================================
``plan``          draws the runs, in which clusters also grow from one voter and shrink
``early_copies``  starts the founder from a copy that was made before the others joined
``drills``        leaves nodes over from a test cluster that ran on copied folders
``put_back``      puts all folders back from copies, of which the newest start last,
                  also under wrong clocks
================  ======================================================================
"""
