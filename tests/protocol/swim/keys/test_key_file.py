"""Key files: they read back as written, and each error has its message."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.keys.key_file import KEY_FILE_SIZE_MAX, _check, encode_key_file, parse_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from tests.protocol.security.sample import NOW_MS, add_key, make_keyring


def two_keys() -> Keyring:
    """Return a keyring in the middle of a rotation."""
    keyring = make_keyring()
    add_key(keyring, bytes(range(32)), NOW_MS + 5)
    return keyring


def rewritten(text: str, old: str, new: str) -> str:
    """Change a file's text, and update its check line."""
    lines = [line for line in text.replace(old, new).splitlines() if line and not line.startswith("#")]
    return "\n".join([*lines[:-1], f"check: {_check(lines[:-1])}"])


def test_key_file_round_trips() -> None:
    keyring = two_keys()
    again = parse_key_file(encode_key_file(keyring))
    assert (again.digest, again.listing()) == (keyring.digest, keyring.listing())


def test_key_file_ignores_comments_whitespace_and_crlf() -> None:
    text = encode_key_file(two_keys())
    noisy = "# by mail\r\n\r\n" + text.replace("\n", "  \r\n") + "\r\n# end\r\n"
    assert parse_key_file(noisy).digest == two_keys().digest


@given(st.data())
def test_key_file_corruption_is_detected(data: st.DataObject) -> None:
    text = encode_key_file(two_keys())
    at = data.draw(st.integers(text.index("shoal-key-file"), len(text) - 2))
    letter = data.draw(st.characters(codec="ascii", exclude_characters=text[at] + " \t\r\n\x0b\x0c\x1c\x1d\x1e\x1f#"))
    with pytest.raises(InvalidRequest):
        parse_key_file(text[:at] + letter + text[at + 1 :])


@pytest.mark.slow
@given(st.text(max_size=200))
def test_key_file_refuses_arbitrary_text(text: str) -> None:
    with pytest.raises(InvalidRequest):
        parse_key_file(text)
    with pytest.raises(InvalidRequest):
        parse_key_file("shoal-key-file: 1\n" + text)


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ("cluster: 0", "cluster: U", "invalid character 'U' in ID"),
        ("cluster: 0", "cluster: 8", "128 bits"),
        ("cluster: 0", "cluster: ", "26 characters"),
        ("primary: ", "primary: x", "hex"),
        ("primary: ", "Primary: ", "has an unexpected"),
        (f" {NOW_MS} ", " soon ", "invalid timestamp"),
        (f" {NOW_MS} ", f" {'9' * 19} ", "invalid timestamp"),
        (f" {NOW_MS} ", " ", "3 values, not 2"),
        ("000102", "0102", "32 bytes, not 31"),
        ("000102", "ff0102", "does not match its key"),
    ],
)
def test_key_file_error_names_the_invalid_line(old: str, new: str, sentence: str) -> None:
    """Each invalid line has its message, also under a valid check."""
    with pytest.raises(InvalidRequest, match=sentence):
        parse_key_file(rewritten(encode_key_file(two_keys()), old, new))


def test_key_file_needs_all_its_parts() -> None:
    """A file without a cluster, key or primary, or whose primary is not among its keys, is refused."""
    lines = encode_key_file(make_keyring()).splitlines()
    for noun in ("cluster", "key", "primary"):
        line = next(line for line in lines if line.startswith(f"{noun}: "))
        with pytest.raises(InvalidRequest):
            parse_key_file(rewritten("\n".join(lines), line, ""))
    held = make_keyring().primary.hex()
    with pytest.raises(InvalidRequest, match="does not contain"):
        parse_key_file(rewritten("\n".join(lines), f"primary: {held}", "primary: 00000000"))


def test_key_file_is_bounded() -> None:
    with pytest.raises(InvalidRequest, match="too large"):
        parse_key_file("#" * (KEY_FILE_SIZE_MAX + 1))
