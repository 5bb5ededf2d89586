"""`unpack` reuses its scanner, so no input may affect the next one."""

import pytest

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import REUSED_SCANNER_SIZE, pack, unpack

VALUE = (bytes(REUSED_SCANNER_SIZE - 10), 1)


@pytest.mark.parametrize(
    "invalid", [pack(VALUE)[:-1], pack(VALUE) + b"\xdc\x0f\xff", b"\xc1" * 200, b"\x91" * 2_000], ids=len
)
def test_invalid_input_leaves_nothing_behind(invalid):
    assert unpack(pack(VALUE)) == VALUE
    with pytest.raises(MalformedMessage):
        unpack(invalid)
    assert [unpack(pack(VALUE)) for _ in range(3)] == [VALUE] * 3
