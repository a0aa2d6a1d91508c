"""The periodic work of a node, which no request asks for."""
