"""Datagram nonces: no random bytes are kept in memory, where a snapshot of the machine would copy them."""

import os

from shoal.node.transport.nonce_bytes import draw_nonce_bytes

SIZE = 8


def test_each_nonce_comes_from_the_kernel_when_it_is_needed(monkeypatch) -> None:
    draw_nonce_bytes(SIZE)
    for after_resuming in (b"a", b"b"):
        monkeypatch.setattr(os, "urandom", after_resuming.__mul__)
        assert draw_nonce_bytes(SIZE) == after_resuming * SIZE
