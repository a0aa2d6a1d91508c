"""Delivers a request to a node that can respond to it.

A request goes through ``router``, in some cases ``hedging`` or ``pings``, and then ``redirects``
and ``sender``. These modules consult the others. To get started, read the example in ``timeouts``
and the table in ``retries``.

Threads share the objects of this package without a lock. So a collection that a thread may iterate
over is always replaced, and never changed in place.
"""
