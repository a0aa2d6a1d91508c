"""Records and logs what a node sees of stalls, queues, slow syncs and elections.

These modules only observe: nothing that they find affects consensus or the store.
:mod:`minicloud.health.causes` joins the records of all nodes.

Begin with ``leader_changes``, which uses the records of ``stalls``. ``saturation`` measures whether
the node keeps up with its requests.
"""
