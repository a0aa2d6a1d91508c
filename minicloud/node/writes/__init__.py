"""Takes a write from its request to its entry in the log, and returns its outcome.

Begin with ``proposals``. Before it appends a command, ``revocations`` checks the command's token,
``preconditions`` checks its conditions, and ``timestamps`` adds its time and author.
"""
