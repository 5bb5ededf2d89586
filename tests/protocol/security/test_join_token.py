"""The formats of join tokens and handovers, and the keys of their handshake."""

from contextlib import suppress
from random import Random

import pytest

from shoal.protocol.error import MalformedMessage
from shoal.protocol.security import join_token
from shoal.protocol.security.join_token import (
    PREFIX,
    Handover,
    JoinToken,
    Rejection,
    TokenKeys,
    decode_handover,
    encode_handover,
    encode_join_token,
    parse_join_token,
)
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.wire.field import pack

TOKEN = JoinToken(b"c" * 16, b"i" * 16, "10.0.0.1:7946", bytes(range(32)))
TEXT = encode_join_token(TOKEN)
HANDOVER = Handover("keys\n", "license\n", "{}")


def mutate(rng, data):
    data = bytearray(data)
    for _ in range(rng.randint(1, 4)):
        at = rng.randrange(len(data) + 1)
        data[at : at + rng.randint(0, 3)] = rng.randbytes(rng.randint(0, 3))
    return bytes(data)


@pytest.mark.parametrize("text", [TEXT, TEXT.upper(), f" {TEXT[:70]}\r\n{TEXT[70:]}\n"])
def test_token_survives_copying(text):
    assert parse_join_token(text) == TOKEN


def test_longest_token_parses():
    token = JoinToken(TOKEN.cluster_id, TOKEN.issuer, "a" * join_token.ADDRESS_LENGTH_MAX, TOKEN.secret)
    assert parse_join_token(encode_join_token(token)) == token


def test_every_typo_and_truncation_is_reported_without_the_secret():
    for at in range(len(TEXT) - 1):  # the last character has unused bits
        other = "a" if TEXT[at] != "a" else "b"
        for wrong in (TEXT[:at] + other + TEXT[at + 1 :], TEXT[:at], TEXT[:at] + TEXT[at + 1 :]):
            with pytest.raises(MalformedMessage) as caught:
                parse_join_token(wrong)
            assert TEXT[-20:-10] not in str(caught.value)


@pytest.mark.parametrize("result", [HANDOVER, *Rejection])
def test_handover_round_trip(result):
    assert decode_handover(encode_handover(result)) == result


def test_later_versions_may_add_fields():
    assert decode_handover(pack(("", "keys\n", "license\n", "{}", 7))) == HANDOVER


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_decoders_raise_only_malformed_message(seed):
    rng = Random(seed)
    body = pack((TOKEN.cluster_id, TOKEN.issuer, TOKEN.address, TOKEN.secret))
    for _ in range(1_000):
        with suppress(MalformedMessage):
            assert parse_join_token(mutate(rng, TEXT.encode()).decode("latin-1")) == TOKEN
        with suppress(MalformedMessage):  # behind a valid checksum
            changed = mutate(rng, body)
            token = parse_join_token(PREFIX + join_token.b32encode(changed + join_token._check(changed)).decode())
            assert parse_join_token(encode_join_token(token)) == token
        with suppress(MalformedMessage):
            result = decode_handover(mutate(rng, encode_handover(rng.choice([HANDOVER, Rejection.USED]))))
            assert decode_handover(encode_handover(result)) == result


def test_secret_never_shadows_a_cluster_key():
    keyring = Keyring.generate(1, Random(0).randbytes)
    keys = TokenKeys(keyring.cluster_id, {keyring.primary: b"x" * 32, b"toke": b"y" * 32}, keyring)
    assert keys.secrets == {b"toke": b"y" * 32}
    assert keys.key_for(keyring.primary) == keyring.key_for(keyring.primary)
    assert list(keys.all_keys()) == [keyring.primary, b"toke"]
