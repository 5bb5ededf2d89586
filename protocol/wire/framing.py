"""Stream framing: each frame is a 4-byte big-endian length followed by that many bytes."""

import struct

from shoal.protocol.error import MalformedMessage

FRAME_SIZE_MAX = 64 * 1024
"""Large enough for about 3,000 IDs of a sync, and small enough to buffer one frame per stream."""

LENGTH_SIZE = 4
"""The first four bytes of HTTP, TLS or SSH exceed any allowed length, so those protocols are rejected at once."""

_LENGTH = struct.Struct(">I")


def encode_frame(body: bytes) -> bytes:
    """Prefix a frame with its length."""
    return _LENGTH.pack(len(body)) + body


class FrameBuffer:
    """Reassembles frames of at most `size_max` bytes from a byte stream.

    The length is validated as soon as it arrives, so the buffer holds at most one frame plus the last chunk read.
    """

    __slots__ = ("_bytes", "_size_max")

    def __init__(self, size_max: int = FRAME_SIZE_MAX) -> None:
        self._size_max = size_max
        self._bytes = bytearray()

    def feed(self, data: bytes) -> list[bytes]:
        """Feed bytes; return every frame they complete, in order.

        Raises:
            MalformedMessage: a frame is empty or too long. The stream cannot be used further.
        """
        self.append(data)
        frames = []
        while (frame := self.next_frame()) is not None:
            frames.append(frame)
        return frames

    def append(self, data: bytes) -> None:
        """Append bytes without parsing them."""
        self._bytes += data

    def next_frame(self) -> bytes | None:
        """Remove and return the first frame, or return None if it is incomplete.

        Raises:
            MalformedMessage: as `feed`.
        """
        held = self._bytes
        if len(held) < LENGTH_SIZE:
            return None
        (size,) = _LENGTH.unpack_from(held)
        if not 1 <= size <= self._size_max:
            raise MalformedMessage(f"frame must be 1 to {self._size_max} bytes, not {size}")
        end = LENGTH_SIZE + size
        if len(held) < end:
            return None
        frame = bytes(held[LENGTH_SIZE:end])
        del held[:end]
        return frame

    def pop_remainder(self) -> bytes:
        """Remove and return the bytes that have not been parsed into frames."""
        rest = bytes(self._bytes)
        self._bytes.clear()
        return rest
