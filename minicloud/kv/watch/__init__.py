"""Keeps the newest changes of the store, so that watchers can catch up.

Begin with ``buffer``. ``packed_changes`` saves memory in its older parts, and ``encoded_batches``
lets many watchers share the work of encoding a change.
"""
