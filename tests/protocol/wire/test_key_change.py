"""The ADD change of a rotation lists the IDs that must not receive the key."""

import pytest

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.key_change import SHUT_OUT_MAX, KeyChange, KeyStep, encode_key_change
from shoal.protocol.wire.statement import RECORD_SIZE_MAX, SIGNATURE_SIZE, decode_statement
from tests.protocol.wire.sample import author

A = author(1)
KEY, KEY_ID = bytes(32), b"key1"


def change(step: KeyStep, key: bytes, *, rotates: bool, shut_out: list[bytes]) -> KeyChange:
    """Encode and decode a change."""
    body = encode_key_change(A.id, A.key, step, 1, key, rotates=rotates, shut_out=shut_out)
    read = decode_statement(bytes(SIGNATURE_SIZE) + body)
    assert isinstance(read, KeyChange)
    return read


def test_key_change_excludes_the_listed_ids() -> None:
    """A new key is kept from the named ids, up to SHUT_OUT_MAX, and from no others."""
    named = [author(10 + number).id for number in range(SHUT_OUT_MAX)]
    added = change(KeyStep.ADD, KEY, rotates=True, shut_out=list(named))
    assert len(added.raw) <= RECORD_SIZE_MAX
    assert all(map(added.shuts_out, named))
    assert not added.shuts_out(A.id)


@pytest.mark.parametrize(
    ("step", "key", "rotates", "shut_out"),
    [
        (KeyStep.ADD, KEY, True, [b"short"]),
        (KeyStep.ADD, KEY, True, [bytes(8)] * (SHUT_OUT_MAX + 1)),
        (KeyStep.ADD, KEY, False, [bytes(8)]),
        (KeyStep.USE, KEY_ID, True, [bytes(8)]),
    ],
)
def test_key_change_with_invalid_exclusions_is_malformed(
    step: KeyStep, key: bytes, rotates: bool, shut_out: list[bytes]
) -> None:
    """Partial ids, too many ids, and ids in a change without a new key raise MalformedMessage."""
    with pytest.raises(MalformedMessage):
        change(step, key, rotates=rotates, shut_out=shut_out)
