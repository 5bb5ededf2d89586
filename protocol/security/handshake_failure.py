"""The exceptions that end a handshake. Invalid bytes raise MalformedMessage instead."""

from shoal.protocol.refusal import Refusal
from shoal.protocol.security.hello import PeerHello
from shoal.protocol.ulid import MemberId, format_ulid


class HandshakeFailed(Exception):
    """A handshake failed. `reply` holds any bytes to send before closing the stream."""

    def __init__(self, sentence: str, reply: bytes = b"") -> None:
        super().__init__(sentence)
        self.reply = reply


class HandshakeRefused(HandshakeFailed):
    """One side rejected the other."""

    def __init__(self, reason: Refusal, by_peer: bool, reply: bytes = b"", sentence: str = "") -> None:
        super().__init__(sentence or (reason.sentence if by_peer else reason.own_sentence), reply)
        self.reason = reason
        self.by_peer = by_peer


class NoCommonVersion(HandshakeRefused):
    """The two sides have no protocol version in common; each range is (lowest, highest)."""

    def __init__(self, own: tuple[int, int], theirs: tuple[int, int], by_peer: bool, reply: bytes = b"") -> None:
        older = "this node" if own[1] < theirs[0] else "the peer"
        sentence = (
            f"the peer supports protocol {_show_versions(theirs)}, but this node supports {_show_versions(own)}: "
            f"upgrade {older}"
        )
        super().__init__(Refusal.VERSION, by_peer, reply, sentence)


def _show_versions(versions: tuple[int, int]) -> str:
    lowest, highest = versions
    return f"version {lowest}" if lowest == highest else f"versions {lowest} to {highest}"


class SpliceOpened(HandshakeFailed):
    """The first frame is not a hello, but opens one half of a splice (`wire.link`)."""

    def __init__(self, frame: bytes) -> None:
        super().__init__("the peer asked for a gateway")
        self.frame = frame


class SelfConnection(HandshakeFailed):
    """The other end is this process or, if `mirrored`, an echo service."""

    def __init__(self, reply: bytes = b"", *, mirrored: bool = False) -> None:
        what = "echoes everything it receives" if mirrored else "of the stream is this node itself"
        super().__init__(f"the other end {what}", reply)
        self.mirrored = mirrored


class WrongPeer(HandshakeFailed):
    """A different member than expected authenticated at this address."""

    def __init__(self, expected: MemberId, found: PeerHello) -> None:
        super().__init__(f"{format_ulid(found.id)} ({found.name}) answered instead of {format_ulid(expected)}")
        self.found = found
