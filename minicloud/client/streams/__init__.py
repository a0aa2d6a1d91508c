"""The internals of watches and mirrors: parsing the event stream, and resuming it after a failure.

Begin with ``resuming``. It gets each ``connection`` from the ``connector``, and continues at the
last ``position``. ``mirror_feed`` does that in the background for a mirror.
"""
