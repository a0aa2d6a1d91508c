"""What a node advises if it cannot start on its data folder."""

from minicloud.service.node_service import _storage_reason
from minicloud.storage.errors import DiskFull, FolderUnreachable


def test_a_missing_permission_is_not_taken_for_a_full_disk():
    assert "free some disk space" in _storage_reason(DiskFull("no room to write a file"))
    reason = _storage_reason(FolderUnreachable("cannot open a file: Permission denied"))
    assert "permissions" in reason and "free some disk space" not in reason
