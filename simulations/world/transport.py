"""The interface of the pluggable transports that carry messages between engines.

ObjectTransport passes messages as objects and consults the signature oracle. SealedTransport encodes, encrypts and
decrypts every message, as a real node does.
"""

from typing import Protocol

from shoal.protocol.swim.context import Sign
from shoal.protocol.swim.detector.probe import SettleProbe
from shoal.protocol.swim.effects import Dial, KeyChangeReceived, Send, StreamClose, StreamSend, StreamVerdict
from shoal.protocol.swim.gossip.gossiper import Room
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.members.address_proof import Credit
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.statement import Record, Revocation, Statement
from shoal.simulations.world.node import Node


class Identities(Protocol):
    """Creates member IDs, keys and signatures."""

    def make_identity(self, index: int, created_ms: int) -> tuple[MemberId, bytes, bytes]:
        """Return the ID, public key and secret for a member number."""

    def signer(self, key: bytes) -> Sign:
        """Return an engine's signing function."""


class ProbeSettler(Protocol):
    """Resolves probes whose outcome is known, without creating packets."""

    def of(self, index: int) -> SettleProbe:
        """Return the callback that a node's engine calls before sending a ping."""


class Transport(Identities, Protocol):
    """Carries datagrams and streams between nodes, and applies network faults to them."""

    def room(self, index: int) -> Room | None:
        """Return how many bytes of payload fit a node's datagrams; None for the engine's own estimate."""

    def credit(self, index: int) -> Credit | None:
        """Return how many bytes may be sent in response to an unverified address, or None if there is no limit."""

    def start_process(self, node: Node, start_incarnation: int) -> None:
        """Start carrying messages for a process that starts or restarts."""

    def raise_start(self, node: Node, incarnation: int) -> None:
        """Reset a node's datagram counter under a higher incarnation."""

    def end_process(self, node: Node) -> None:
        """Break all streams of a process that ended."""

    def send(self, node: Node, effect: Send) -> None:
        """Send a datagram."""

    def open_statement(self, node: Node, raw: bytes) -> Statement | None:
        """Verify a statement that a node has reassembled."""

    def inject(self, node: Node, target: Node, packet: Packet, introduction: Record | None = None) -> None:
        """Send an attacker's datagram, bypassing the engine."""

    def dial(self, node: Node, effect: Dial) -> None:
        """Open a stream and perform the handshake."""

    def judge_peer(self, node: Node, effect: StreamVerdict) -> None:
        """Continue or abort a handshake, as the engine decided."""

    def send_on_stream(self, node: Node, effect: StreamSend) -> None:
        """Send a message on a stream."""

    def close_stream(self, node: Node, effect: StreamClose) -> None:
        """Close one end of a stream."""

    def keyring(self, node: Node) -> Keyring | None:
        """Return a node's cluster keys, or None if the transport does not encrypt."""

    def merge_key_change(self, node: Node, effect: KeyChangeReceived) -> None:
        """Merge a change of the cluster's keys that a member sent."""

    def record_revocation(self, node: Node, revocation: Revocation) -> None:
        """Drop the cluster keys that a revoked member added."""

    def open_streams(self, node: Node) -> int:
        """Return how many streams a node has, not counting watch connections."""

    def open_watches(self, node: Node) -> int:
        """Return how many watch connections a node has, in both directions."""

    def reset_streams(self, node: Node) -> None:
        """Reset both ends of each of a node's streams, as a NAT or a proxy can."""
