"""How messages get from one engine to another: the part of the world that can be exchanged.

ObjectTransport passes packets and stream messages as objects and asks the signature oracle. SealedTransport puts every
message through codec, sealing and opening, as the node does.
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
from shoal.protocol.wire.statement import Record, Revocation
from shoal.simulations.world.node import Node


class Identities(Protocol):
    """Makes members: ids, keys, signatures."""

    def make_identity(self, index: int, created_ms: int) -> tuple[MemberId, bytes, bytes]:
        """Return id, public key and secret of the member with a number."""

    def signer(self, key: bytes) -> Sign:
        """Return what an engine signs with."""


class ProbeSettler(Protocol):
    """Settles probes whose answers are known, so that no packets are made for them."""

    def of(self, index: int) -> SettleProbe:
        """Return what the engine of a node asks before it sends a ping."""


class Transport(Identities, Protocol):
    """Carries datagrams and streams between nodes; faults of the network are its to apply."""

    def room(self, index: int) -> Room | None:
        """Return how many bytes of payload fit a node's datagrams; None for the engine's own estimate."""

    def credit(self, index: int) -> Credit | None:
        """Return how many bytes may answer an address that is not proven; None where none are counted."""

    def start_process(self, node: Node, start_incarnation: int) -> None:
        """Begin to carry messages of a process that starts, or starts again."""

    def raise_start(self, node: Node, incarnation: int) -> None:
        """Count a node's datagrams anew under a larger incarnation."""

    def end_process(self, node: Node) -> None:
        """Break all streams of a process that ended."""

    def send(self, node: Node, effect: Send) -> None:
        """Send a datagram."""

    def inject(self, node: Node, target: Node, packet: Packet, introduction: Record | None = None) -> None:
        """Send a datagram that no engine made: an attacker's."""

    def dial(self, node: Node, effect: Dial) -> None:
        """Open a stream and shake hands."""

    def judge_peer(self, node: Node, effect: StreamVerdict) -> None:
        """Go on with a handshake, or end it, as the engine decided."""

    def send_on_stream(self, node: Node, effect: StreamSend) -> None:
        """Send a message on a stream."""

    def close_stream(self, node: Node, effect: StreamClose) -> None:
        """Close one end of a stream."""

    def keyring(self, node: Node) -> Keyring | None:
        """Return a node's cluster keys; None where nothing is sealed."""

    def merge_key_change(self, node: Node, effect: KeyChangeReceived) -> None:
        """Merge a change of the cluster's keys that a member sent."""

    def record_revocation(self, node: Node, revocation: Revocation) -> None:
        """Drop the cluster keys that one brought who was revoked."""

    def open_streams(self, node: Node) -> int:
        """Return how many streams a node has, not counting watch connections."""

    def open_watches(self, node: Node) -> int:
        """Return how many watch connections a node has, in both directions."""

    def reset_streams(self, node: Node) -> None:
        """Reset both ends of each of a node's streams, as a NAT or a proxy can."""
