"""A backup is accepted only as it was written: BackupReader rejects one that was cut off or changed."""

import hashlib

import pytest

from minicloud.backups.format import BackupReader, BadBackup

LINES = [
    b'{"format":"minicloud-backup","version":1,"cluster_id":"c","revision":7,"keys":2,"time":"1994-11-06T08:49:37Z"}\n',
    b'{"key":"a","value":"1","revision":5,"create_revision":5,"version":1,"expires_in":null}\n',
    b'{"key":"b","value":"2","revision":6,"create_revision":6,"version":1,"expires_in":null}\n',
]
BACKUP = b"".join(LINES) + b'{"keys":2,"sha256":"%b"}\n' % hashlib.sha256(b"".join(LINES)).hexdigest().encode()


def read(data, batch=2):
    """Read a backup a few lines at a time, and return the lines with keys."""
    reader, found = BackupReader(), []
    lines = data.removesuffix(b"\n").split(b"\n")
    for start in range(0, len(lines), batch):
        found += reader.add(lines[start : start + batch])
    reader.finish()
    return found


@pytest.mark.parametrize("batch", range(1, 6))
def test_a_whole_backup_is_accepted_in_pieces_of_any_size(batch):
    assert read(BACKUP, batch) == [line.rstrip() for line in LINES[1:]]


def test_a_backup_that_is_cut_anywhere_is_rejected():
    for end in range(len(BACKUP) - 1):
        with pytest.raises(BadBackup):
            read(BACKUP[:end])


def test_a_backup_with_any_flipped_bit_is_rejected():
    for place in range(len(BACKUP) - 1):
        for bit in range(8):
            damaged = bytearray(BACKUP)
            damaged[place] ^= 1 << bit
            with pytest.raises(BadBackup):
                read(bytes(damaged))


def test_the_error_names_the_line():
    with pytest.raises(BadBackup, match="line 3: the backup is truncated"):
        read(b"".join(LINES))
