"""A node responds to requests and carries out the decisions of consensus: it saves, sends and applies entries.

:class:`~minicloud.node.node.Node` is its public interface. It does no I/O itself: its clock, random source, storage and
network are passed in. ``quotas`` decides whether a write fits.
"""
