"""Delivers a request to a node that can respond to it.

A request starts in ``router``, which chooses a server. Some requests then go through
``hedging``, ``pings`` or ``one_address``. Finally, ``redirects`` follows any redirects, and
``sender`` makes each attempt. The remaining modules hold the rules and the state that these steps
use. To get started, read the example in ``timeouts`` and the table in ``retries``.

Threads share the objects of this package without a lock. So a collection that a thread may iterate
over is always replaced, and never changed in place.
"""
