"""Settings as environment variables, for ``cloudctl run``."""
