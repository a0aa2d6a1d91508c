"""Runs a node as a process: creates its components, connects them, and starts and stops them.

- ``command`` implements ``twistd minicloud`` and ``twist minicloud``. Begin there.
- ``node_service`` starts and stops a whole node, and ``assembly`` creates its components.
- ``ports`` binds the ports before the data folder is opened.
- ``credentials`` loads the tokens, secrets and certificates, and ``tls`` secures the HTTP port.
- ``runtime`` measures and tunes the process: its event loop, memory, files and signals.
- ``logs`` formats the log, and ``log_sinks`` rotates and times its file.
- ``health`` is the health check for containers.
- ``leader_probe`` checks that this node can reach the leader's HTTP address.
- ``check`` implements ``--check``, and ``recover`` implements ``cloudctl recover``.
"""
