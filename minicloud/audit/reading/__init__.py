"""Answers an auditor's questions from copies of the nodes' files, for ``cloudctl audit``.

``files`` finds the files, and ``archive`` reads each of them once. It hands their lines to
``answers``, which keeps those that the question needs in ``tables``. From them, ``tokens`` follows
the rights to a key, ``values`` what its readers have seen, and ``secrets`` what a person knows.

``archive`` itself keeps only an outline of the files: their *sections*. From that outline,
``cluster_logs`` works out which changes are missing or were undone. ``nodes`` says how each node's
directories have followed each other, from ``chains`` and ``memberships``, and ``lost_reads`` what
was lost with them. ``evidence`` puts all that into sentences.

``tests/sim/archives`` checks the answers against random histories. Run it after any change here.

``cloudctl`` imports this package, so it must not import the node's packages.
"""
