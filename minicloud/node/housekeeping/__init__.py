"""The periodic work of a node, which no request asks for.

Begin with ``expiry``, which removes expired keys by the clock of ``ttl_time``. ``verification``
checks this node's data, and ``stalled_restores`` drops what an abandoned restore has uploaded.
"""
