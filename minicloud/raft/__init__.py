"""Consensus as a pure state machine.

The sources are Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm (Extended
Version)", called *the paper*, and Ongaro's dissertation "Consensus: Bridging Theory and Practice",
called *the thesis*.

The driver calls methods of :class:`~minicloud.raft.core.Raft` (``tick``, ``step``, ``propose``,
``read_index``, ``change_configuration``, ``transfer_leadership``, …). It then takes one
:class:`~minicloud.raft.ready.Ready` at a time, carries out its effects, and confirms them with
``advance``. This package does no I/O or logging. Its clock and its random source are passed in.

Begin with ``core``, and then read ``table``, which says how each role reacts to each message.
"""
