"""A node responds to requests and carries out the decisions of consensus: it saves, sends and applies entries.

:class:`~minicloud.node.node.Node` is the public interface of this package. The node does no I/O
itself: its clock, random source, storage and network are passed in. The subpackage ``quotas``
decides whether there is enough memory and disk space for a write, ``snapshots`` keeps the log
short, and ``members`` changes the cluster's membership.
"""
