"""A node responds to requests and carries out the decisions of consensus.

It saves, sends and applies entries.

:class:`~minicloud.node.node.Node` is the public interface of this package. The node does no I/O
itself: its clock, random source, storage and network are passed in. Begin with ``driver``, which
connects consensus with the disk, the links and the store. These are the subpackages:

- ``writes`` takes a write from its request to the log.
- ``quotas`` decides whether there is enough memory and disk space for a write.
- ``snapshots`` keeps the log short.
- ``members`` changes the cluster's membership.
- ``housekeeping`` does the periodic work, such as removing expired keys.
- ``diagnostics`` records stalls and changes of leader.
"""
