"""The node: writes, sends and applies entries as consensus decides, and responds to requests.

:class:`~minicloud.node.node.Node` is its public interface. It does no I/O itself: its clock, random source, storage and
network are passed in.
"""
