"""The cipher."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.security.aead import open_sealed, seal

KEY, NONCE = bytes(range(32)), bytes(range(24))


@given(st.binary(max_size=300), st.binary(max_size=40), st.binary(min_size=24, max_size=24))
def test_round_trip(text, data, nonce):
    assert open_sealed(seal(text, data, nonce, KEY), data, nonce, KEY) == text


def test_any_modification_fails_authentication():
    sealed = seal(b"text", b"data", NONCE, KEY)
    assert open_sealed(bytes((sealed[0] ^ 1,)) + sealed[1:], b"data", NONCE, KEY) is None
    assert open_sealed(sealed[:-1] + bytes((sealed[-1] ^ 1,)), b"data", NONCE, KEY) is None
    assert open_sealed(sealed, b"Data", NONCE, KEY) is None
    assert open_sealed(sealed, b"data", NONCE[::-1], KEY) is None
    assert open_sealed(sealed, b"data", NONCE, KEY[::-1]) is None
    assert open_sealed(sealed[:-1], b"data", NONCE, KEY) is None
    assert open_sealed(b"short", b"data", NONCE, KEY) is None


def test_wrong_key_and_nonce_sizes_are_rejected():
    for nonce, key in ((NONCE[:-1], KEY), (NONCE, KEY[:-1]), (NONCE + b"x", KEY), (NONCE, b"")):
        with pytest.raises(ValueError, match="not 24 and 32"):
            seal(b"text", b"", nonce, key)
        with pytest.raises(ValueError, match="not 24 and 32"):
            open_sealed(bytes(20), b"", nonce, key)
