"""Records and logs what a node sees of stalls, slow syncs and elections.

These modules only observe: nothing that they find changes what the node does.
:mod:`minicloud.verdict.causes` joins the records of all nodes.
"""
