"""Whether a write fits: the limits of the store, the history and the disks."""
