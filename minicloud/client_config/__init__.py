"""Decides which servers, token and CA a client uses, for ``cloudctl`` and the Python clients."""
