"""Runs a node as a process: creates its components, connects them, and starts and stops them.

- ``command`` implements ``twistd minicloud`` and ``twist minicloud``.
- ``node_service`` starts and stops a whole node, and ``assembly`` creates its components.
- ``ports`` binds the ports before the data folder is opened.
- ``process`` handles signals and moves the process to the background.
- ``resources`` measures and limits open files, memory and disk space.
- ``event_loop`` makes each iteration of the reactor cheaper.
- ``logs`` writes the log.
- ``health`` is the health check for containers.
"""
