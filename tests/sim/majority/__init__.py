"""The mode ``majority``: after the faults, only a bare majority is healed, and it must serve.

Members are replaced while nodes are away (``plan``, ``faults``). Then the run chooses a *core*: a
smallest majority of the voters in the newest committed configuration (``cores``). Its nodes run and
reach each other. The other nodes stay down, frozen or partly cut off. A write and linearizable
reads must succeed in time (``progress``).

The run does what the manual asks of an operator. If a node's status advises a change of
``join_url``, the run makes that change. It also returns a moved node to its old address, if new
members cannot find that node.
"""
