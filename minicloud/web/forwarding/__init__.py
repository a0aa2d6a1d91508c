"""Sends requests that need the leader from a follower to the leader.

- ``forwarder`` decides whether to redirect or to forward a request, and limits the number of
  forwarded requests.
- ``relay`` sends one request to the leader, and returns the response.
- ``batcher`` combines the small writes that arrive in the same iteration of the event loop into one
  request, called a batch.
- ``batches`` defines the format of a batch. ``web.routes.forwarded`` serves batches on the leader.
"""
