"""The connections between nodes, which we call *links*.

A link carries lines of JSON over TCP. It opens with a handshake, in which both sides prove that
they know the cluster secret.

Each node *dials* (connects to) every other member, so each pair of members has two links. A node
receives on both. It sends on its outgoing link if it has one, and otherwise on the incoming link.
So a new node can respond to the leader without knowing the leader's address.

An *instance id* identifies a node's data folder. A *guest* is a peer that we accept although it is
not in our configuration; its votes do not count.

Both sides send empty lines as keep-alives. Large messages are sent in pieces, so that heartbeats
can overtake them on a slow link (:mod:`minicloud.peer.lines`, :mod:`minicloud.peer.window`).

:mod:`minicloud.peer.interface` is the interface to the rest of the node, and
:mod:`minicloud.peer.links` implements it. :mod:`minicloud.peer.handshake` authenticates a peer, and
:mod:`minicloud.peer.admission` decides whether to accept it.
"""
