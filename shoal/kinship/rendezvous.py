"""Rendezvous hashing by name. It assigns each key to the same owner as kinship does."""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Protocol

__all__ = ["owner", "owners", "weight"]


class _Named(Protocol):
    @property
    def name(self) -> str: ...


def weight(key: str | bytes, name: str) -> int:
    """Return a member's 64-bit score for a key."""
    encoded, data = (text.encode() if isinstance(text, str) else bytes(memoryview(text)) for text in (name, key))
    drawn = blake2b(len(encoded).to_bytes(4, "big") + encoded + data, digest_size=8, person=b"kinship-hrw-v1")
    return int.from_bytes(drawn.digest(), "big")


def owner[T: _Named | str](key: str | bytes, members: Iterable[T]) -> T:
    """Return the member that owns a key.

    Raises:
        ValueError: there is no member.
    """
    found = owners(key, members, 1)
    if not found:
        raise ValueError("no members to own the key")
    return found[0]


def owners[T: _Named | str](key: str | bytes, members: Iterable[T], n: int) -> list[T]:
    """Return a key's owner, followed by its successors.

    Raises:
        ValueError: `n` is negative.
    """
    if n < 0:
        raise ValueError(f"the number of owners cannot be negative, got {n}")

    def rank(member: T) -> tuple[int, str]:
        name = member if isinstance(member, str) else member.name
        return weight(key, name), name

    return sorted(members, key=rank, reverse=True)[:n]
