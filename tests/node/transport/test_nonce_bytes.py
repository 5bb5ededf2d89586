"""Random bytes for nonces: none is given out twice, neither in a process nor in its forks."""

import os

from shoal.node.transport.nonce_bytes import BATCH_SIZE, draw_nonce_bytes

SIZE = 8


def test_nonce_bytes_are_never_reused() -> None:
    drawn = {draw_nonce_bytes(SIZE) for _ in range(3 * BATCH_SIZE // SIZE + 1)}
    assert {len(one) for one in drawn} == {SIZE}
    assert len(drawn) == 3 * BATCH_SIZE // SIZE + 1


def test_forked_child_gets_different_bytes() -> None:
    draw_nonce_bytes(SIZE)
    reading, writing = os.pipe()
    child = os.fork()
    if not child:
        os.write(writing, draw_nonce_bytes(SIZE))
        os._exit(0)
    os.waitpid(child, 0)
    with os.fdopen(reading, "rb") as pipe:
        assert pipe.read(SIZE) != draw_nonce_bytes(SIZE)
    os.close(writing)
