"""How a request that needs the leader gets there from a follower.

- ``forwarder`` decides whether to redirect or to forward it, and limits the forwarded requests.
- ``relay`` sends one request to the leader, and brings back the response.
- ``batcher`` sends small writes together, if they meet in one turn.
- ``batches`` says what such a batch holds. ``web.routes.forwarded`` serves it on the leader.
"""
