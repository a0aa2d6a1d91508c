"""The replicated state machine: commands, and the ordered store that applies them.

Everything here is deterministic: the same commands at the same indexes produce the same store on
every member. The package does not depend on consensus, files or clocks.

Begin with ``commands`` and their ``outcomes``, and then read ``store``, which applies them.
``history`` keeps the earlier values of keys, and ``watch`` keeps the newest changes for watchers.
"""
