"""Sends one query to one recursor, and accepts only a reply from its address with the same ID and question."""

import socket
from dataclasses import dataclass
from secrets import token_bytes

import trio

from shoal.api.dns.query import HEADER, QR, Query, receive_message
from shoal.api.dns.response import TCP_SIZE_MAX, is_answer
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.runtime.sockets import family_of, socket_address
from shoal.protocol.address import Address


@dataclass(slots=True)
class Attempt:
    """A query in flight. Its scope is canceled when the time is up, or when another task has read its reply."""

    query: Query
    scope: trio.CancelScope
    reply: bytes = b""

    def accept(self, reply: bytes) -> bool:
        """Keep a reply if it repeats the question. An error may have no question."""
        if len(reply) < HEADER.size or not reply[2] & QR >> 8:
            return False
        name, question = self.query.name, reply[HEADER.size : HEADER.size + len(self.query.question)]
        if reply[4:6] == b"\0\1" and question[:-4].lower() == name and question[-4:] == self.query.question[-4:]:
            self.reply = reply
        elif reply[4:6] == b"\0\0" and not is_answer(reply):
            self.reply = HEADER.pack(0, int.from_bytes(reply[2:4]), 1, 0, 0, 0) + self.query.question
        return bool(self.reply)


class Port:
    """A connected UDP socket on a random port. The tasks that wait on it take turns to read for all of them."""

    def __init__(self, server: Address) -> None:
        self.server = server
        self.attempts: dict[bytes, Attempt] = {}
        self.use_count = 0
        self.socket = socket.socket(family_of(server.host), socket.SOCK_DGRAM)
        self.socket.setblocking(False)
        self._reading = trio.Lock()

    async def exchange(self, attempt: Attempt) -> None:
        """Send the query under a random ID, and wait for its reply."""
        if not self.use_count:
            self.socket.connect(socket_address(self.server))
        self.use_count += 1
        while (id := token_bytes(2)) in self.attempts:
            pass
        self.attempts[id] = attempt
        try:
            self.socket.send(id + attempt.query.packet[2:])
            await self._read_until_answered(attempt)
        except ConnectionRefusedError:  # the kernel reports this only once, but it concerns every query
            for other in self.attempts.values():
                other.scope.cancel()
            raise
        finally:
            del self.attempts[id]

    async def _read_until_answered(self, attempt: Attempt) -> None:
        try:
            self._reading.acquire_nowait()  # saves an iteration of the event loop
        except trio.WouldBlock:
            await self._reading.acquire()
        try:
            while not attempt.reply:
                await trio.lowlevel.wait_readable(self.socket)
                await yield_if_busy()
                self._read_replies(attempt)
        finally:
            self._reading.release()

    def _read_replies(self, reader: Attempt) -> None:
        for _ in self.attempts:
            try:
                reply = self.socket.recv(TCP_SIZE_MAX)
            except BlockingIOError:
                return
            if (owner := self.attempts.get(reply[:2])) and owner.accept(reply) and owner is not reader:
                owner.scope.cancel()


async def exchange_over_tcp(server: Address, attempt: Attempt) -> None:
    """Send the query on a connection of its own, and read the reply."""
    with trio.socket.socket(family_of(server.host)) as connection:
        await connection.connect(socket_address(server))
        stream, packet = trio.SocketStream(connection), attempt.query.packet
        await stream.send_all(len(packet).to_bytes(2) + packet)
        if (reply := await receive_message(stream))[:2] == packet[:2]:
            attempt.accept(reply)
