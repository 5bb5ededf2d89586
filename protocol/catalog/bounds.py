"""How large services and checks may be. Texts hold any character; lengths are in characters unless they say bytes."""

from typing import Any

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import expect_tuple

SERVICE_ID_LENGTH_MAX = 255
SERVICE_ID_SIZE_MAX = 480
"""Bytes: the id of a service's maintenance, made of this one, still fits a key."""
SERVICE_NAME_LENGTH_MAX = 255
CHECK_ID_LENGTH_MAX = 320
"""Room for a service's id with a prefix and a number; likewise the name."""
CHECK_ID_SIZE_MAX = 511
"""Bytes: a fact's key has at most 512."""
CHECK_NAME_LENGTH_MAX = 320
ADDRESS_LENGTH_MAX = 255
TAGS_MAX = 64
TAG_LENGTH_MAX = 1_024
"""Routers are configured by tags: Traefik's example of basic authentication has 137 characters."""
META_MAX = 64
META_KEY_LENGTH_MAX = 128
META_VALUE_LENGTH_MAX = 512
NOTES_LENGTH_MAX = 512
NOTES_SIZE_MAX = 1_536
"""Bytes of a check's notes that travel: a fact has room for them beside the longest ids and output."""
OUTPUT_SIZE_MAX = 512
"""Bytes of a check's output that travel: enough to see what is wrong. The node that runs it shows 4,096."""
KEPT_OUTPUT_SIZE_MAX = 4_096
"""Bytes of a check's output and notes that its own node keeps."""
TAGGED_ADDRESSES_MAX = 16
"""Networks that a service has an address for: Consul's own are lan and wan, each by IP version too."""
TAGGED_ADDRESS_NAME_LENGTH_MAX = 128
FACT_SIZE_MAX = 3_500
"""Bytes of key and value together: a fact has at most 4,096, with its owner, version and signature."""
PORT_MAX = 65_535
WEIGHT_MAX = 65_535
EXTERNAL_NODE_NAME_LENGTH_MAX = 128


def read_text(value: Any, what: str, length_max: int, length_min: int = 0) -> str:
    """Return a text of any characters, line breaks too.

    Raises:
        MalformedMessage: it is no text, too short or too long.
    """
    if type(value) is not str or not length_min <= len(value) <= length_max:
        raise MalformedMessage(f"{what} is not text of {length_min} to {length_max} characters")
    return value


def read_id(value: str, what: str, length_max: int, size_max: int) -> str:
    """Return an id.

    Raises:
        MalformedMessage: empty, too long in characters or in bytes, or not Unicode.
    """
    read_text(value, what, length_max, 1)
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise MalformedMessage(f"{what} is no Unicode text") from None
    if size > size_max:
        raise MalformedMessage(f"{what} has {size} bytes, at most {size_max}")
    return value


def read_pairs(
    value: Any, what: str, count_max: int, key_length_max: int, text_length_max: int
) -> tuple[tuple[str, str], ...]:
    """Return pairs of texts, sorted by the first, each once.

    Raises:
        MalformedMessage: other values, too many, or one too long.
    """
    if type(value) is not tuple or len(value) > count_max:
        raise MalformedMessage(f"{what} are not an array of at most {count_max}")
    pairs: list[tuple[str, str]] = []
    for pair in value:
        key, text = expect_tuple(pair, what, 2)
        read_text(key, f"key of {what}", key_length_max, 1)
        if pairs and key <= pairs[-1][0]:
            raise MalformedMessage(f"keys of {what} are not in order, each once")
        pairs.append((key, read_text(text, f"value of {what}", text_length_max)))
    return tuple(pairs)
