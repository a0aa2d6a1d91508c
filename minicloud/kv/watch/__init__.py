"""Keeps the newest changes of the store, so that watchers can catch up."""
