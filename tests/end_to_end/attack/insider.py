"""A malicious member without an engine: it holds the cluster key and an identity, and sends what a test wants.

It uses only `protocol.security` over plain sockets. What it sends is sealed correctly; the contents are the attack.
"""

import os
import socket
import time
from base64 import b64decode
from contextlib import suppress
from pathlib import Path
from select import select

from shoal.node.clock import unix_ms
from shoal.protocol.address import Address, split_host_port
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.handshake import Initiator
from shoal.protocol.security.handshake_state import HandshakeState
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.security.opened import Opened
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.protocol.ulid import MemberId, parse_ulid
from shoal.protocol.wire.message import Ack, Claim, Message, Packet, Ping
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.statement import (
    Accusation,
    Eviction,
    Process,
    Record,
    Statement,
    decode_statement,
    encode_accusation,
    encode_eviction,
    encode_record,
)
from shoal.simulations.processes.agent_process import AgentProcess

SOCKET_TIMEOUT_S = 5.0
PING_RETRY_S = 0.5
PING_ATTEMPTS = 20
READ_SIZE = 65_536


class Insider:
    """One identity with its UDP socket, connected to one agent."""

    def __init__(self, target: AgentProcess, key_file: Path, name: str = "") -> None:
        self.name = name or f"mallory-{os.urandom(4).hex()}"
        self.keyring = parse_key_file(key_file.read_text())
        self.identity = Identity.generate(unix_ms(), os.urandom)
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 0))
        self.socket.settimeout(SOCKET_TIMEOUT_S)
        self.address = Address("127.0.0.1", self.socket.getsockname()[1])
        self._signer = StatementSigner(self.identity, self.keyring.cluster_id)
        self.incarnation = unix_ms()
        self._start = int.from_bytes(os.urandom(8), "big")
        host, port = split_host_port(target.gossip)
        self.target_address = (host, port)
        described = target.get("/v1/cluster/identity")
        self.target_id = MemberId(parse_ulid(described["peer_id"]))
        self._keys = {self.target_id: b64decode(described["public_key"]), self.identity.id: self.identity.public_key}
        self.verifier = Verifier(self.keyring.cluster_id, self._keys.get)
        self.gate = DatagramCipher(
            self.identity, self.keyring, self.verifier, self.incarnation, os.urandom, self._keys.get
        )
        self.record = self.compose()

    def close(self) -> None:
        """Announce a leave, so that no member probes this one for long, and close the UDP socket."""
        self.incarnation += 1
        self.send(self.seal(claims=(Claim(self.compose(has_left=True)),)))
        self.socket.close()

    # --- statements -----------------------------------------------------------------------------

    def compose(self, **changes: object) -> Record:
        """Sign a record of this member, or one with the id of another member, whose signature cannot be valid."""
        fields: dict[str, object] = {
            "id": self.identity.id,
            "public_key": self.identity.public_key,
            "name": self.name,
            "address": self.address,
            "incarnation": self.incarnation,
            "has_left": False,
            "process": Process(0, self._start),
            "twin": 0,
            "protocol_range": (1, 1, 1),
            "version": "0",
            "license_id": "",
            "display_name": "",
            "tags": {"dc": "dc1", "region": "global"},
        }
        record = decode_statement(self._signed(encode_record(**(fields | changes))))  # type: ignore[arg-type]
        assert isinstance(record, Record)
        return record

    def accuse(self, subject: MemberId, incarnation: int) -> Accusation:
        """Sign an accusation."""
        made = decode_statement(self._signed(encode_accusation(self.identity.id, subject, incarnation)))
        assert isinstance(made, Accusation)
        return made

    def evict(self, subject: MemberId, incarnation: int, *, prune: bool = False) -> Eviction:
        """Sign an eviction."""
        made = decode_statement(self._signed(encode_eviction(self.identity.id, subject, incarnation, prune)))
        assert isinstance(made, Eviction)
        return made

    def sign(self, body: bytes) -> Statement:
        """Sign any statement."""
        return decode_statement(self._signed(body))

    def _signed(self, body: bytes) -> bytes:
        return self._signer.sign(body) + body

    # --- datagrams ------------------------------------------------------------------------------

    def seal(self, *messages: Message, claims: tuple[Claim, ...] = ()) -> bytes:
        """Return a datagram for the target: an introduction until the target has answered."""
        payload = encode_packet(Packet(messages, claims))
        return self.gate.seal(self.target_id, self._keys[self.target_id], payload, self.record.raw)

    def seal_payload(self, payload: bytes) -> bytes:
        """Return a well sealed datagram with any payload."""
        return self.gate.seal(self.target_id, self._keys[self.target_id], payload, self.record.raw)

    def send(self, datagram: bytes) -> None:
        """Send a datagram to the target."""
        self.socket.sendto(datagram, self.target_address)

    def receive(self, timeout_s: float | None = None) -> Packet:
        """Wait for the next datagram that can be decrypted, by default for as long as the socket's timeout."""
        deadline = time.monotonic() + (self.socket.gettimeout() if timeout_s is None else timeout_s)
        while True:
            left_s = deadline - time.monotonic()
            if left_s <= 0 or not select([self.socket], [], [], left_s)[0]:
                raise TimeoutError("no datagram from the target")
            opened = self.gate.open(time.monotonic(), self.socket.recv(2_048))
            if isinstance(opened, Opened):
                return decode_packet(opened.payload, decode_statement)

    def ping(self, *, claims: tuple[Claim, ...] = ()) -> Packet:
        """Ping the target with the given updates; return the packet that answers.

        Acknowledge pings that arrive meanwhile. The ping is repeated without the updates, because relayed facts can
        fill this member's socket, which then drops the ack.

        Raises:
            TimeoutError: no ping was acknowledged.
        """
        number = int.from_bytes(os.urandom(4), "big")
        for attempt in range(PING_ATTEMPTS):
            self.send(self.seal(Ping(number), claims=() if attempt else claims))
            with suppress(TimeoutError):
                return self._await_ack(number, time.monotonic() + PING_RETRY_S)
        raise TimeoutError(f"{self.name} got no ack for {PING_ATTEMPTS} pings")

    def _await_ack(self, number: int, deadline: float) -> Packet:
        while True:
            packet = self.receive(deadline - time.monotonic())
            self.answer(packet)
            if any(isinstance(message, Ack) and message.number == number for message in packet.messages):
                return packet

    def answer(self, packet: Packet) -> None:
        """Acknowledge the pings of a packet, so that no member accuses this one."""
        for message in packet.messages:
            if isinstance(message, Ping):
                self.send(self.seal(Ack(message.number, 0)))

    # --- streams --------------------------------------------------------------------------------

    def shake_hands(self, purpose: Purpose = Purpose.SYNC) -> tuple[socket.socket, Channel]:
        """Open a stream to the target and finish the handshake."""
        connection = socket.create_connection(self.target_address, SOCKET_TIMEOUT_S)
        machine = Initiator(
            self.identity,
            self.keyring,
            OwnHello(self.name, "", self.address, self.record.process, purpose),
            os.urandom,
            self.target_id,
        )
        connection.sendall(machine.start())
        while machine.channel is None:
            if machine.state in (HandshakeState.DECIDING, HandshakeState.PEER_ACCEPTED):
                connection.sendall(machine.accept())
                continue
            data = connection.recv(READ_SIZE)
            if not data:
                raise ConnectionError("the target closed the connection during the handshake")
            reply = machine.receive(data)
            if reply:
                connection.sendall(reply)
        return connection, machine.channel


def read_to_end(connection: socket.socket) -> bytes:
    """Read until the other side closes the stream; return what it sent. A reset counts as an end."""
    read = b""
    try:
        while data := connection.recv(READ_SIZE):
            read += data
    except ConnectionResetError:
        pass
    return read
