"""Licenses: a signed one opens as issued, any change is detected, and each error has its message."""

import json
from base64 import b64decode, b64encode
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.license import LICENSE_SIZE_MAX, License, issue_license, open_license, renews
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.security.verifier import is_signed
from shoal.protocol.wire.statement import LICENSE_ID_LENGTH_MAX
from tests.protocol.security.sample import NOW_MS, counting_entropy, seeded_entropy

GOLDEN = """\
{
  "payload": "eyJsaWNlbnNlX2lkIjoiYWNtZSIsIm1heF9ub2RlcyI6NSwiaXNzdWVkX2F0IjoiMjAyMy0xMS0xNFQyMjoxMz\
oyMFoiLCJleHBpcmVzX2F0IjoiMjAyNy0wMS0xNVQwODowMDowMFoifQ==",
  "issuer": "A6EHv/POEL4dcN0Y50vAmWfk1jCbpQ1fHdyGZBJVMbg=",
  "signature": "VICQ9w/nzJfXP7micAviKXj7AlXcD3HGnIAsT4qDkKA53gi8wfPQ+2NynZ30psw1\
F5GTWPcNBTQYm0iSYfFtDg=="
}
"""
YEAR_MS = 365 * 86_400_000


def make_key(seed: str = "issuer") -> SigningKey:
    """Return an issuer's key."""
    return SigningKey.generate(seeded_entropy(seed))


def make_license(key: SigningKey | None = None, **changes: Any) -> License:
    """Return a license for five nodes and a year."""
    values: dict[str, Any] = {
        "license_id": "acme", "max_nodes": 5, "issued_at_ms": NOW_MS, "expires_at_ms": NOW_MS + YEAR_MS,
    }  # fmt: skip
    return issue_license(key or make_key(), **(values | changes))


def signed(payload: bytes, key: SigningKey | None = None) -> str:
    """Return a license file with any payload and a valid signature."""
    key = key or make_key()
    return json.dumps({
        "payload": b64encode(payload).decode(),
        "issuer": format_public_key(key.public_key),
        "signature": b64encode(key.sign(b"shoal license 1\0" + payload)).decode(),
    })  # fmt: skip


def payload_with(**changes: Any) -> bytes:
    """Return a valid payload with some values replaced or added."""
    values: dict[str, Any] = {
        "license_id": "acme", "max_nodes": 5, "issued_at": "2026-10-01T00:00:00Z", "expires_at": None,
    }  # fmt: skip
    return json.dumps(values | changes).encode()


def nested(depth: int) -> list[Any]:
    """Return arrays nested to a depth."""
    value: list[Any] = []
    for _ in range(depth - 1):
        value = [value]
    return value


def test_license_with_unknown_values_opens_on_every_python() -> None:
    """A license may have unknown values as deep and long as the bounds allow, which every Python can read."""
    license = open_license(signed(payload_with(more=nested(31), number=10**639)), ())
    assert (license.license_id, license.max_nodes) == ("acme", 5)


def test_license_file_format_is_stable() -> None:
    """The bytes of a license file do not change: files are issued once and kept for years."""
    key = SigningKey.generate(counting_entropy())
    license = issue_license(
        key, license_id="acme", max_nodes=5, issued_at_ms=1_700_000_000_000, expires_at_ms=1_800_000_000_000
    )
    assert license.text == GOLDEN
    assert license.identity == "acme@0d6677f06a8a3db0"
    assert open_license(GOLDEN, (key.public_key,)) == license


def test_license_opens_as_issued() -> None:
    license = make_license(license_id="Acme.eu-1_x", max_nodes=16_384, expires_at_ms=None)
    assert (license.license_id, license.max_nodes, license.expires_at_ms) == ("Acme.eu-1_x", 16_384, None)
    assert (license.issuer, license.issued_at_ms) == (make_key().public_key, NOW_MS)
    again = open_license(license.text, (b"\1" * 32, license.issuer))
    assert again == license
    assert again.text == license.text


def test_license_keeps_milliseconds() -> None:
    """The time of issue has milliseconds, so that a license issued in the same second can renew another."""
    license = make_license(issued_at_ms=NOW_MS + 7)
    assert license.issued_at_ms == NOW_MS + 7
    renews(make_license(), license)


def test_license_signature_covers_the_exact_payload() -> None:
    """The signature covers the domain and the exact payload bytes, with any spaces and order of keys."""
    payload = b'{ "expires_at":null,"issued_at" :"2026-10-01T00:00:00.5Z", "max_nodes":3,\n"license_id":"x" }'
    license = open_license(signed(payload), ())
    assert (license.license_id, license.max_nodes, license.issued_at_ms % 1000) == ("x", 3, 500)
    envelope = {noun: b64decode(value) for noun, value in json.loads(make_license().text).items()}
    assert is_signed(envelope["signature"], b"shoal license 1\0" + envelope["payload"], envelope["issuer"])


def test_license_of_a_later_version_is_understood() -> None:
    """Unknown keys of a payload, as of a later version, are ignored and stay in the file."""
    text = signed(payload_with(features=["x", {"y": 1.5}], max_zones=3))
    license = open_license(text, ())
    assert license.max_nodes == 5
    assert license.text == text


def test_license_identity_fits_a_record() -> None:
    """The identity of the longest license id fits a record, and differs between issuers of the same id."""
    longest = make_license(license_id="a" * 40).identity
    assert len(longest) == 57 <= LICENSE_ID_LENGTH_MAX
    assert make_license(make_key("other")).identity != make_license().identity
    assert make_license(max_nodes=9, issued_at_ms=1).identity == make_license().identity


@pytest.mark.slow
@given(st.data())
def test_changed_license_byte_is_detected_or_harmless(data: st.DataObject) -> None:
    license = make_license()
    raw = bytearray(license.text.encode())
    at = data.draw(st.integers(0, len(raw) - 1))
    raw[at] ^= data.draw(st.integers(1, 255))
    try:
        assert open_license(raw.decode("latin-1"), ()) == license
    except InvalidRequest:
        pass


@pytest.mark.slow
@given(st.text(max_size=300) | st.binary(max_size=300).map(lambda raw: raw.decode("latin-1")))
def test_license_refuses_arbitrary_text(text: str) -> None:
    with pytest.raises(InvalidRequest):
        open_license(text, ())


ANYTHING = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=9), inner, max_size=3),
    max_leaves=6,
)


@pytest.mark.slow
@given(
    st.dictionaries(st.sampled_from(["license_id", "max_nodes", "issued_at", "expires_at", "more"]), ANYTHING),
    st.sampled_from([(), (b"\1" * 32,)]),
)
def test_license_with_any_signed_values_opens_or_is_refused(values: dict[str, Any], trusted: tuple[bytes, ...]) -> None:
    """A validly signed payload of any values opens within bounds, or raises InvalidRequest with a message."""
    try:
        license = open_license(signed(payload_with(**values)), trusted)
    except InvalidRequest as error:
        assert str(error)
    else:
        assert not trusted
        assert 1 <= license.max_nodes <= 16_384
        assert license.expires_at_ms is None or license.expires_at_ms > license.issued_at_ms


@pytest.mark.slow
@given(ANYTHING, ANYTHING, ANYTHING)
def test_license_envelope_of_any_values_is_refused(payload: Any, issuer: Any, signature: Any) -> None:
    with pytest.raises(InvalidRequest):
        open_license(json.dumps({"payload": payload, "issuer": issuer, "signature": signature}), ())


@pytest.mark.parametrize(
    ("payload", "sentence"),
    [
        (payload_with(max_nodes=0), "from 1 to 16384"),
        (payload_with(max_nodes=16_385), "from 1 to 16384"),
        (payload_with(max_nodes=5.0), "invalid max_nodes 5.0"),
        (payload_with(max_nodes=True), "invalid max_nodes True"),
        (payload_with(max_nodes="5"), "invalid max_nodes '5'"),
        (payload_with(max_nodes=10**600), "10000.*\\.\\.\\."),
        (payload_with(license_id=""), "1 to 40 letters"),
        (payload_with(license_id="a" * 41), "1 to 40 letters"),
        (payload_with(license_id=".a"), "beginning with"),
        (payload_with(license_id="a@b"), "1 to 40 letters"),
        (payload_with(license_id="acme\n"), "1 to 40 letters"),
        (payload_with(license_id=None), "invalid license_id None"),
        (payload_with(issued_at="2026-10-01"), "issued_at: .*not a UTC time"),
        (payload_with(issued_at="2026-10-01T00:00:00+00:00"), "not a UTC time"),
        (payload_with(issued_at=None), "invalid issued_at None"),
        (payload_with(issued_at=1), "invalid issued_at 1"),
        (payload_with(expires_at="2026-02-30T00:00:00Z"), "expires_at: .*not a valid date"),
        (payload_with(expires_at=""), "expires_at: ''"),
        (payload_with(expires_at="2026-10-01T00:00:00Z"), "not after"),
        (payload_with(expires_at="2025-10-01T00:00:00Z"), "not after"),
        (payload_with()[:-1] + b', "max_nodes": 50}', "duplicate key 'max_nodes'"),
        (b'{"license_id": "acme", "max_nodes": 5, "issued_at": "2026-10-01T00:00:00Z"}', "is missing expires_at"),
        (b"{}", "is missing expires_at, issued_at, license_id, max_nodes"),
        (b"[]", "not a JSON object"),
        (b"", "payload is not JSON"),
        (b"\xff\xfe", "not UTF-8"),
        (payload_with(more=float("nan")), "payload is not JSON"),
        (b'{"more": ' + b"9" * 5000 + b"}", "payload is not JSON"),
        (b'{"more": ' + b"[" * 5900, "nested too deeply|not JSON"),
        (payload_with(more=nested(32)), "nested too deeply"),
        (payload_with(more=10**640), "payload is not JSON"),
    ],
)
def test_license_error_names_the_invalid_value(payload: bytes, sentence: str) -> None:
    with pytest.raises(InvalidRequest, match=sentence) as refused:
        open_license(signed(payload), ())
    assert str(refused.value).isprintable()
    assert len(str(refused.value)) < 250


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        ({"signature": "AAAA"}, "signature must be 64 bytes, not 3"),
        ({"signature": b64encode(bytes(64)).decode()}, "damaged or was edited"),
        ({"issuer": "AAAA"}, "issuer must be 32 bytes, not 3"),
        ({"issuer": b64encode(bytes(32)).decode()}, "damaged or was edited"),
        ({"issuer": format_public_key(make_key("other").public_key)}, "damaged or was edited"),
        ({"issuer": None}, "issuer is not base64"),
        ({"payload": "e30"}, "payload is not base64"),
        ({"payload": "e30=\n"}, "payload is not base64"),
        ({"payload": "\u20ac30="}, "payload is not base64"),
        ({"payload": "e30="}, "damaged or was edited"),
        ({"remark": "x"}, "exactly the fields"),
    ],
)
def test_license_error_names_the_invalid_envelope(change: dict[str, Any], sentence: str) -> None:
    """A damaged file is called damaged and not untrusted; an unsigned addition is refused."""
    with pytest.raises(InvalidRequest, match=sentence):
        open_license(json.dumps(json.loads(make_license().text) | change), ())


def test_license_with_a_duplicate_key_is_rejected() -> None:
    """A file with a key twice is refused: two readers could see different licenses in it."""
    text = make_license().text
    with pytest.raises(InvalidRequest, match="duplicate key"):
        open_license(text.replace('"issuer"', '"payload": "e30=", "issuer"'), ())


def test_license_of_an_issuer_that_is_not_trusted_is_refused() -> None:
    """An issuer that is not trusted is refused, and its key is in the error; an empty list trusts every issuer."""
    license = make_license()
    with pytest.raises(InvalidRequest, match="not one of the trusted") as refused:
        open_license(license.text, (make_key("other").public_key,))
    assert format_public_key(license.issuer) in str(refused.value)
    assert open_license(license.text, ()) == license


def test_license_is_bounded() -> None:
    """A file beyond the size limit, or nested too deeply, is refused."""
    text = make_license().text
    assert open_license(text + " " * (LICENSE_SIZE_MAX - len(text)), ()) == make_license()
    with pytest.raises(InvalidRequest, match="the limit is 8192"):
        open_license(" " * (LICENSE_SIZE_MAX + 1), ())
    with pytest.raises(InvalidRequest, match=r"nested too deeply|not JSON"):
        open_license("[" * LICENSE_SIZE_MAX, ())


@pytest.mark.parametrize(
    "changes",
    [
        {"license_id": ""},
        {"max_nodes": 0},
        {"max_nodes": 16_385},
        {"issued_at_ms": -1},
        {"expires_at_ms": NOW_MS},
        {"expires_at_ms": 10**15},
    ],
)
def test_invalid_license_is_not_issued(changes: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequest):
        make_license(**changes)


def test_license_is_renewed_by_a_later_one_only() -> None:
    """A license is renewed by a later one with the same id and issuer; seats and expiry may change."""
    held = make_license()
    renews(held, make_license(issued_at_ms=NOW_MS + 1, max_nodes=1, expires_at_ms=NOW_MS + 2))
    for issued_at_ms in (NOW_MS, NOW_MS - 1):
        with pytest.raises(InvalidRequest, match="not newer"):
            renews(held, make_license(issued_at_ms=issued_at_ms, max_nodes=50))
    for other in (make_license(license_id="beta"), make_license(make_key("other"))):
        with pytest.raises(InvalidRequest, match=r"different license: .*acme@"):
            renews(held, replace(other, issued_at_ms=NOW_MS + 1))
