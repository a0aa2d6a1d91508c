"""Takes a request to a node that can respond to it. Each module begins with the question it answers.

A request passes ``router``, perhaps ``hedging`` or ``pings``, then ``redirects`` and ``sender``, which
consult the other modules. Begin with the example in ``timeouts``, and the table in ``retries``.

Threads share all this without a lock, so a collection that is iterated is replaced, never changed.
"""
