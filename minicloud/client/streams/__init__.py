"""The inner parts of watches and mirrors."""
