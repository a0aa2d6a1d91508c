"""The file system, as the rest of the storage uses it."""
