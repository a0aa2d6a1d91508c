"""A node responds to requests and carries out the decisions of consensus.

It saves, sends and applies entries.

Each user of this package has its own interface. They all work on the same ``parts``:

- ``node.Node`` is for the routes.
- ``control.NodeControl`` is for :mod:`minicloud.clustering`.
- ``runner.NodeRunner`` is for :mod:`minicloud.service`. It builds all of these.
- ``link_events.LinkEvents`` is for the links of :mod:`minicloud.peer`.

The node does no I/O itself: its clock, random source, storage and network are passed in. Begin with
``driver``, which connects consensus with the disk, the links and the store. ``upkeep`` runs at each
tick. These are the subpackages:

- ``writes`` takes a write from its request to the log.
- ``quotas`` decides whether there is enough memory and disk space for a write.
- ``snapshots`` keeps the log short.
- ``members`` changes the cluster's membership.
- ``housekeeping`` does the periodic work, such as removing expired keys.
- ``diagnostics`` records stalls and changes of leader.
"""
