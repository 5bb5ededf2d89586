"""The encrypted channel of a stream after its handshake: ordered frames, ended by a close frame.

frame = length (4) || AEAD(session key of the direction; nonce = 16 zeros || counter (8); type || text)

The counter starts at 0 with the handshake's first encrypted frame and never repeats, so a dropped, replayed, reordered
or modified frame fails to decrypt. Session keys are unique to each stream.
"""

import struct
from enum import IntEnum

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.security.aead import TAG_SIZE, open_sealed, seal
from shoal.protocol.wire.framing import FRAME_SIZE_MAX, FrameBuffer, encode_frame

CHANNEL_TEXT_MAX = FRAME_SIZE_MAX - TAG_SIZE - 1
"""Longest plaintext of one frame."""

_NONCE = struct.Struct(">16xQ")


class FrameType(IntEnum):
    """The first byte of a frame's plaintext."""

    DATA = 0
    CLOSE = 1
    PROOF = 2
    ACCEPT = 3
    REFUSE = 4


class FrameCipher:
    """One direction of a stream. The sender only seals with it, and the receiver only opens."""

    __slots__ = ("_counter", "_key")

    def __init__(self, key: bytes) -> None:
        self._key = key
        self._counter = 0

    def seal(self, kind: FrameType, text: bytes = b"") -> bytes:
        """Return the next frame, its length included."""
        nonce = _NONCE.pack(self._counter)
        self._counter += 1
        return encode_frame(seal(bytes((kind,)) + text, b"", nonce, self._key))

    def open(self, frame: bytes) -> tuple[FrameType, bytes]:
        """Decrypt the next frame, given without its length prefix, and return its type and text.

        Raises:
            MalformedMessage: it is not the peer's next frame, or its type is unknown.
        """
        if len(frame) <= TAG_SIZE:
            raise MalformedMessage(f"encrypted frame must be more than {TAG_SIZE} bytes, not {len(frame)}")
        text = open_sealed(frame, b"", _NONCE.pack(self._counter), self._key)
        if text is None:
            raise MalformedMessage("cannot decrypt frame: data was modified, replayed or lost in transit")
        self._counter += 1
        try:
            return FrameType(text[0]), text[1:]
        except ValueError:
            raise MalformedMessage(f"unknown frame type {text[0]} (expected 0 to {len(FrameType) - 1})") from None


class Channel:
    """Both directions of an established stream; bytes in, bytes out."""

    __slots__ = ("_buffer", "_closed", "_opener", "_sealer", "closed_by_peer")

    def __init__(self, sealer: FrameCipher, opener: FrameCipher, rest: bytes = b"") -> None:
        """Continue from a finished handshake. `rest` is any data that was received after it."""
        self._sealer = sealer
        self._opener = opener
        self._buffer = FrameBuffer(FRAME_SIZE_MAX)
        self._buffer.append(rest)
        self._closed = False
        self.closed_by_peer = False
        """Whether the peer sent its close frame. An end of the stream without it is a truncation."""

    def seal(self, text: bytes) -> bytes:
        """Return the frame that carries `text`, ready for the wire.

        Raises:
            InvalidRequest: over `CHANNEL_TEXT_MAX` bytes, or after `close`.
        """
        if self._closed:
            raise InvalidRequest("the channel is closed")
        if len(text) > CHANNEL_TEXT_MAX:
            raise InvalidRequest(f"frame is too large: {len(text)} bytes (the limit is {CHANNEL_TEXT_MAX})")
        return self._sealer.seal(FrameType.DATA, text)

    def close(self) -> bytes:
        """Return the frame that closes this direction, or b"" if it is already closed."""
        if self._closed:
            return b""
        self._closed = True
        return self._sealer.seal(FrameType.CLOSE)

    def receive(self, data: bytes) -> list[bytes]:
        """Feed received bytes, and return the plaintexts of the frames that they complete.

        Call it once with b"" first, because frames may have arrived along with the handshake.

        Raises:
            MalformedMessage: a frame is too long, modified, out of order or follows a close. The stream must be closed.
        """
        texts = []
        for frame in self._buffer.feed(data):
            if self.closed_by_peer:
                raise MalformedMessage("received a frame after the channel was closed")
            kind, text = self._opener.open(frame)
            if kind is FrameType.DATA:
                texts.append(text)
            elif kind is FrameType.CLOSE and not text:
                self.closed_by_peer = True
            else:
                raise MalformedMessage(f"unexpected {kind.name} frame on an open channel")
        return texts
