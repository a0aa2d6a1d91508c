"""A node as a process: creates its parts, connects them, and starts and stops them.

``command`` implements ``twistd minicloud`` and ``twist minicloud``. ``node_service`` starts and stops a whole node, and
``assembly`` creates its parts. ``ports`` binds the ports before the data folder is opened. ``process`` and ``resources`` deal with the
process and the reactor, ``event_loop`` makes its turns cheaper, and ``logs`` writes the log. ``health`` is the health check for containers.
"""
