"""The audit log: files of JSON lines that say who has changed what, and who has read what.

``changes`` turns the applied log entries into lines, and ``web`` reports reads and refusals. Both
hand their lines to ``log``, which queues them, so that no request waits for the disk. A thread
appends them to the files in ``rotation``. ``format`` has what their readers need, too, and
``reading`` answers ``cloudctl audit`` from copies of the files.

The folder::

    changes.jsonl, access.jsonl           the newest lines, of at most one day
    changes-<time>-<random>.jsonl, ...    the rotated files, or *pieces*, with older lines
    last-changes, last-access             the checksum of each file's last line
    position                              the last log entry whose lines are synced
    audit.lock                            locked while a process writes here

No line may have a value, a secret, a hash of one, or a search text.
"""
