"""The upload of a file."""

from io import BytesIO

from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from minicloud.client.requests import PIECE_BYTES
from minicloud.client.transports.with_treq import FileUpload


def test_a_repeated_upload_is_complete_while_the_rejected_one_goes_on() -> None:
    """If they shared a position in the file, each would take pieces from the other one."""
    clock = Clock()
    content = b"".join(bytes([number]) * PIECE_BYTES for number in range(5))
    file = BytesIO(content)
    rejected, repeated = StringTransport(), StringTransport()
    FileUpload(file, clock).body.startProducing(rejected)
    clock.advance(0)
    FileUpload(file, clock).body.startProducing(repeated)
    clock.pump([0] * 10)
    assert len(rejected.value()) > PIECE_BYTES
    assert repeated.value() == content
