"""Encodes and decodes the JSON that members send each other and store in logs and snapshots.

A *line* is one JSON value, such as a message or a record. Each line is parsed once, directly into a
typed struct. Some structs are *mirrors*: they have the same fields as a class that the node uses,
such as ``AppendEntriesLine`` for ``AppendEntries``. An invalid line raises a WireError.

The leader encodes its entries once: the same bytes are stored in its log, sent to the followers,
and stored in their logs.

Parsing is strict. It rejects NaN, invalid UTF-8, lone surrogates, unknown fields in messages and
log entries, and anything after the value. A float or a boolean is not accepted as an integer. If a
field occurs twice, its last value wins, as RFC 8259 (section 4) allows. Every member uses this
code, so all of them read a line in the same way.

Begin with ``messages``, and then read ``entries`` and ``commands``, which the messages carry.
"""
