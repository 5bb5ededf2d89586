"""A stub member that sends sealed datagrams over a plain socket and acks pings."""

import os
import socket

from shoal.benchmarks.micro.material import Author
from shoal.protocol.address import Address
from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.opened import Opened
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Packet, Ping
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.statement import Record

READ_SIZE = 2_048
PING_NUMBER = 4_000_000_000
"""Unlikely to collide with the node's own values. It only needs to be echoed back."""


class PlayedMember:
    """One identity, its cipher and its socket; `target` is the node that it sends to."""

    def __init__(self, author: Author, keyring: Keyring, connection: socket.socket, target: Record) -> None:
        """Send to `target` from a bound, non-blocking socket whose address is in the author's record."""
        self.author = author
        self.record = author.record()
        self.sent_count = 0
        self.ack_count = 0
        """Acks that were read for pings with `PING_NUMBER`."""
        self._socket = connection
        self._target = target
        self._address = target.address
        self._verifier = Verifier(keyring.cluster_id, self._key)
        self._cipher = DatagramCipher(
            author.identity, keyring, self._verifier, author.identity.time_ms, os.urandom, self._key
        )

    def _key(self, id: MemberId) -> bytes | None:
        return self._target.public_key if id == self._target.id else None

    def seal(self, packet: Packet) -> bytes:
        """Return the datagram that carries a packet."""
        return self._cipher.seal(self._target.id, self._target.public_key, encode_packet(packet), self.record.raw)

    def send(self, datagram: bytes) -> None:
        """Send to the node."""
        self._socket.sendto(datagram, self._address)
        self.sent_count += 1

    def ping(self) -> None:
        """Send a ping."""
        self.send(self.seal(Packet((Ping(PING_NUMBER),))))

    def answer_waiting(self, view_hash: int = 0) -> int:
        """Read the waiting datagrams, and ack every ping with the given view hash; return how many there were."""
        count = 0
        while True:
            try:
                datagram = self._socket.recv(READ_SIZE)
            except BlockingIOError:
                return count
            count += 1
            opened = self._cipher.open(0.0, datagram)
            if not isinstance(opened, Opened):
                continue
            packet = decode_packet(opened.payload, self._verifier.open_statement)
            self.ack_count += sum(isinstance(m, Ack) and m.number == PING_NUMBER for m in packet.messages)
            acks = tuple(Ack(m.number, view_hash) for m in packet.messages if isinstance(m, Ping))
            if acks:
                self.send(self.seal(Packet(acks)))


def bound_socket() -> tuple[socket.socket, Address]:
    """Bind a non-blocking UDP socket on loopback."""
    connection = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    connection.setblocking(False)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
    connection.bind(("127.0.0.1", 0))
    return connection, Address(*connection.getsockname())
