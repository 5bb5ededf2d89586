"""A node that only pings and acks, once a second. Usage: NAME HOST:PORT KEY [SEED...]. Prints one line per peer.

This is the lower bound on the cost of a membership engine in Python: epoll, a packed message, encryption and a
dictionary. It has no failure detection, gossip or storage. Like Shoal, it probes early if a ping has just woken it.
"""

import os
import random
import select
import socket
import sys
import time
from typing import Any

import msgpack
from nacl import bindings

INTERVAL_S = 1.0
NONCE_SIZE = bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
JOIN, MEMBERS, PING, ACK = range(4)

Address = tuple[str, int]


class BareNode:
    """The known peers by name, and the time of the next ping."""

    def __init__(self, name: str, bind: Address, key: bytes) -> None:
        self._name = name
        self._key = key
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind(bind)
        self._socket.setblocking(False)
        self._others: dict[str, Address] = {}
        self._number = 0
        self._due = time.monotonic() + random.random() * INTERVAL_S

    def send(self, address: Address, *message: Any) -> None:
        """Seal a message and send it."""
        nonce = os.urandom(NONCE_SIZE)
        seal = bindings.crypto_aead_xchacha20poly1305_ietf_encrypt
        self._socket.sendto(nonce + seal(msgpack.packb(message), None, nonce, self._key), address)

    def run(self) -> None:
        """Send pings and acks forever."""
        poll = select.epoll()
        poll.register(self._socket, select.EPOLLIN)
        while True:
            ready = poll.poll(max(0.0, self._due - time.monotonic()))
            if ready:
                self._receive()
            elif self._others:
                self._ping(0.0)
            else:
                self._due += INTERVAL_S

    def _ping(self, early_s: float) -> None:
        self._number += 1
        self._due = time.monotonic() + INTERVAL_S + early_s
        self.send(random.choice(list(self._others.values())), PING, self._number)

    def _receive(self) -> None:
        data, sender = self._socket.recvfrom(65_536)
        nonce, sealed = data[:NONCE_SIZE], data[NONCE_SIZE:]
        open_ = bindings.crypto_aead_xchacha20poly1305_ietf_decrypt
        kind, value = msgpack.unpackb(open_(sealed, None, nonce, self._key))
        if kind == PING:
            self.send(sender, ACK, value)
            early_s = self._due - time.monotonic()
            if 0 < early_s <= INTERVAL_S:
                self._ping(early_s)
        elif kind == JOIN:
            self._add(value, sender)
            members = {**self._others, self._name: self._socket.getsockname()}
            for address in self._others.values():
                self.send(address, MEMBERS, members)
        elif kind == MEMBERS:
            for name, address in value.items():
                self._add(name, tuple(address))

    def _add(self, name: str, address: Address) -> None:
        if name not in self._others and name != self._name:
            self._others[name] = address
            os.write(1, f"member alive {name}\n".encode())


def _address(text: str) -> Address:
    host, _, port = text.rpartition(":")
    return host, int(port)


if __name__ == "__main__":
    node = BareNode(sys.argv[1], _address(sys.argv[2]), bytes.fromhex(sys.argv[3]))
    for seed in sys.argv[4:]:
        node.send(_address(seed), JOIN, sys.argv[1])
    node.run()
