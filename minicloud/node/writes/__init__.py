"""Takes a write from its request to its entry in the log, and returns its outcome."""
