"""A node's data on disk: its identity, its term and vote, its log, and its snapshots.

:class:`~minicloud.storage.storage.Storage` is the interface of this package. It reaches the disk only through
:class:`~minicloud.storage.files.Files`, so that tests can simulate a disk that fails or loses power.

The data folder::

    lock                     locked while a process uses the folder
    identity.json            cluster id, node id, instance id; written last when the folder is created
    hard_state               term and vote
    log/<number>.log         segments of the log, numbered without gaps from the oldest one in use
    snapshots/<index>-<term>.snapshot
    *.tmp                    unfinished; removed at the next start

Because of four rules, a crash at any moment does no harm:

- A file gets its final name only when it is complete: it is written as ``.tmp``, synced and renamed, and the folder is
  synced. After that, only the newest segment of the log is written to, and only at its end.
- Every record has a checksum over its bytes *and its position*, so a record that the disk wrote to the wrong place is
  detected.
- Each log record says how much of the segment was on disk when it was written. This distinguishes damage from a torn
  write, which was never acknowledged: see :mod:`minicloud.storage.segment`.
- Old files go once their replacement is durable. Segments of the log go in order, the oldest first.
"""
