"""Buffered random bytes for datagram nonces.

Each nonce needs 8 bytes, and a system call for them would cost as much as encrypting the datagram. Nonces are sent in
the clear, so buffering is safe. Never use these bytes for keys.
"""

import os

BATCH_SIZE = 2_048
"""Enough for 256 nonces, or about two minutes on an idle node."""


class _Batch:
    """The buffer and the read position."""

    __slots__ = ("drawn", "used")

    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        """Discard the buffer. A forked child must not reuse its parent's bytes."""
        self.drawn, self.used = b"", 0


_batch = _Batch()
os.register_at_fork(after_in_child=_batch.forget)


def draw_nonce_bytes(size: int) -> bytes:
    """Return up to `BATCH_SIZE` fresh random bytes."""
    begin, batch = _batch.used, _batch
    batch.used = end = begin + size
    if end > len(batch.drawn):
        batch.drawn, begin, batch.used = os.urandom(BATCH_SIZE), 0, size
        end = size
    return batch.drawn[begin:end]
