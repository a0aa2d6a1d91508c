"""Takes a request to a node that can respond to it."""
