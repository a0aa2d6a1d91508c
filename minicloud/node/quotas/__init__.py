"""Decides whether there is space for a write in the store, in the history and on the disks."""
