"""The internals of watches and mirrors: parsing the event stream, and resuming it after a
failure.
"""
