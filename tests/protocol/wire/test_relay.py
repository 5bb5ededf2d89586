"""Both codecs agree on the relay tree's messages, and on the fields that order facts."""

import msgpack
import pytest

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.packet import decode_packet
from shoal.protocol.wire.statement import decode_statement
from tests.protocol.wire.golden import A
from tests.protocol.wire.sample import open_any
from tests.second_codec import codec


@pytest.mark.parametrize(
    "message",
    [
        [13, 7, 0, 9],
        [13, 7, -1, 9, True],
        [13, 7, 0, 9, 1],
        [14, 7, b"1"],
        [15, 8, 5, 5, b"x"],
        [15, 8, 0, 6, b"x"],
        [15, 8, 0, 2, bytes(1_001)],
        [30, -1],
    ],
)
def test_invalid_message_is_rejected(message: list[object]) -> None:
    raw = msgpack.packb([message])
    with pytest.raises(MalformedMessage):
        decode_packet(raw, open_any)
    with pytest.raises(codec.RefusedError):
        codec.read_packet(raw)


@pytest.mark.parametrize(("field", "digest"), [((9).to_bytes(8), 9), (bytes(7), None), (9, None), (None, None)])
def test_running_digest_is_eight_bytes_or_absent(field: object, digest: int | None) -> None:
    body = [A.id, b"web", 5, b"80", b"", field]
    assert decode_statement(bytes(64) + b"\5" + msgpack.packb(body)).digest == digest
    _, fields = codec.read_message(codec.STATEMENTS, [5, *body])
    assert fields["digest"] == (None if digest is None else field)


def test_fact_version_is_relative_to_the_first_incarnation() -> None:
    record = A.record(5, begun=4, capabilities=128, fact_version=11)
    assert record.raw.hex().endswith("cc800007")
    assert record.fact_version == 11
    _, fields = codec.read_message(codec.STATEMENTS, [1, *codec.unpack(record.raw[65:])])
    assert fields["fact_version"] == 7
