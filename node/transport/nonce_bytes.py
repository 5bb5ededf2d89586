"""Buffered random bytes for datagram nonces.

Each nonce needs 8 bytes, and a system call for them would cost as much as encrypting the datagram. Nonces are sent in
the clear, so buffering is safe. Never use these bytes for keys.
"""

import os
from io import BytesIO

BATCH_SIZE = 2_048
"""Enough for 256 nonces, or about two minutes on an idle node."""

_batch = BytesIO()
os.register_at_fork(after_in_child=lambda: _batch.truncate(0))  # a forked child must not reuse its parent's bytes


def draw_nonce_bytes(size: int) -> bytes:
    """Return up to `BATCH_SIZE` fresh random bytes."""
    global _batch  # noqa: PLW0603  # replacing the buffer is atomic, so that threads never get the same bytes
    while len(drawn := _batch.read(size)) < size:
        _batch = BytesIO(os.urandom(BATCH_SIZE))
    return drawn
