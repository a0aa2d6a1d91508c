"""A temporary folder that is full or missing is named as the cause."""

import errno
import io
from pathlib import Path

import pytest

from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import Cloudctl, pipe_in

LINE = b'{"key": "a%d", "value": "1"}\n'


class FullDisk(io.BytesIO):
    def write(self, data: bytes) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.parametrize("trouble", ["missing", "full"])
@pytest.mark.parametrize("count", [10, 1000], ids=["within the file's buffer", "beyond it"])
@pytest.mark.parametrize("command", ["import keys.ndjson", "import -", "restore - --yes"])
def test_the_message_names_the_folder(
    network: Network,
    cloudctl: Cloudctl,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    command: str,
    count: int,
    trouble: str,
) -> None:
    content = b"".join(LINE % number for number in range(count))
    monkeypatch.chdir(tmp_path)
    Path("keys.ndjson").write_bytes(content)
    pipe_in(monkeypatch, content)
    monkeypatch.setattr("minicloud.cli.formats.files.MAX_SPOOLED_BYTES", 1)
    with monkeypatch.context() as patch:  # pytest needs temporary files, too.
        patch.setattr("tempfile.tempdir", str(tmp_path / "scratch"))
        if trouble == "full":
            patch.setattr("tempfile.TemporaryFile", lambda **options: io.BufferedRandom(FullDisk()))
        failed = cloudctl(*command.split())
    assert (failed.status, network.seen) == (1, [])
    assert f"cannot write to the temporary directory {tmp_path / 'scratch'}: " in failed.err
    assert "The result" not in failed.err
