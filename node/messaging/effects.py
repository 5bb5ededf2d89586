"""The engine's effects for queries and direct messages."""

from typing import NamedTuple

from shoal.protocol.ulid import MemberId


class MessageReceived(NamedTuple):
    sender: MemberId
    payload: bytes


class MessageEnded(NamedTuple):
    id: int
    error: str | None


class QueryReceived(NamedTuple):
    asker: MemberId
    id: int
    name: str
    payload: bytes
    ltime: int
    deadline: float


class QueryAcked(NamedTuple):
    id: int
    member: MemberId


class QueryResponded(NamedTuple):
    id: int
    member: MemberId
    payload: bytes


class QueryEnded(NamedTuple):
    id: int
    declined: tuple[MemberId, ...]
    unfinished: tuple[MemberId, ...]
