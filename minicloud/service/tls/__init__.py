"""TLS for a node's HTTP port, and the checks of its certificates.

Begin with ``https``, which loads the port's PEM files. ``handshake_budget`` limits the share of the
time that handshakes take, and ``backlog`` chooses which waiting client gets the next handshake.
``certificates`` finds out when the node's certificates expire, and who accepts them.
"""
