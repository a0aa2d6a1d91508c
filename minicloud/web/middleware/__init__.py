"""The checks and limits that many routes share, and that run before a route's own work."""
