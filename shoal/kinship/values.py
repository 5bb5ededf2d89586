"""Reads the arguments that kinship accepts. Each function raises TypeError or ValueError for anything else."""

from base64 import b64decode
from collections.abc import Callable, Iterable
from datetime import timedelta
from math import inf

from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.protocol.address import split_host_port
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE

Timeout = float | timedelta | None


def read_seconds(value: object) -> float:
    """Read a duration, given in seconds or as a timedelta."""
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(seconds, bool) or not isinstance(seconds, int | float):
        raise TypeError(f"expected seconds or a timedelta, got {value!r}")
    if not 0 <= seconds < 2**64:
        raise ValueError(f"a duration must be finite and non-negative, got {value!r}")
    return float(seconds)


def read_timeout(value: Timeout) -> float:
    """Read a timeout in seconds. None means no limit."""
    return inf if value is None else read_seconds(value)


def read_count(value: object) -> int:
    """Read an unsigned integer."""
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < 2**64:
        raise ValueError(f"expected a non-negative integer, got {value!r}")
    return value


def read_switch(value: object) -> bool:
    """Read True or False."""
    if not isinstance(value, bool):
        raise TypeError(f"expected True or False, got {value!r}")
    return value


def read_text(value: object) -> str:
    """Read a string."""
    if not isinstance(value, str):
        raise TypeError(f"expected a string, got {value!r}")
    return value


def read_list[T](value: object, read_item: Callable[[object], T]) -> list[T]:
    """Read any iterable but a single string."""
    if isinstance(value, str | bytes | bytearray) or not isinstance(value, Iterable):
        raise TypeError(f"expected a list, got {type(value).__name__}")
    return [read_item(item) for item in value]


def read_key(key: object) -> bytes:
    """Read a cluster key, given as bytes or as base64 text. The error never shows the key."""
    try:
        raw = b64decode(key.strip().rstrip("=") + "=", validate=True) if isinstance(key, str) else key
    except ValueError:
        raw = b""
    if not isinstance(raw, bytes) or len(raw) != CLUSTER_KEY_SIZE:
        raise ValueError(f"a key must be {CLUSTER_KEY_SIZE} bytes, either raw or base64-encoded")
    return raw


def read_address(value: object) -> str:
    """Read "host:port" or "host". Unlike in kinship, the port is optional."""
    text = read_text(value)
    split_host_port(text, DEFAULT_GOSSIP_PORT)
    return text
