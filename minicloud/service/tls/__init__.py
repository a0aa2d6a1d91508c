"""TLS for a node's HTTP port, and the checks of its certificates."""
