"""Random bytes for datagram nonces."""

import os


def draw_nonce_bytes(size: int) -> bytes:
    """Return random bytes straight from the kernel.

    They are never buffered: a virtual machine that resumes twice from one snapshot repeats its counter, and would
    repeat a buffer too. They bypass the current `Host`, so that a simulation's random choices do not depend on how many
    datagrams were sent.
    """
    return os.urandom(size)
