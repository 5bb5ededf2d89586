"""One end of a sealed stream: its owner, its state and its unread input."""

from collections import deque
from dataclasses import dataclass, field

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.node import Node

END = b""
"""What a socket returns at the end of the stream."""
RESET = None
"""The other process is gone."""


@dataclass(slots=True, eq=False)
class StreamEnd:
    """Times are virtual seconds."""

    node: Node
    number: int
    """The node's local number for this stream."""
    began_at: float
    dialled: bool
    purpose: Purpose | None = None
    """Why the stream was dialed."""
    wanted: MemberId | None = None
    """The expected peer."""
    far: StreamEnd | None = None
    """The other end; None until it is connected."""
    machine: Initiator | Responder | None = None
    """None until the process knows that it is connected."""
    inbox: deque[bytes | None] = field(default_factory=deque)
    arrives_at: float = 0.0
    """The arrival time of the last data in flight, which keeps delivery in order."""
    due: float = 0.0
    """The timeout for the next expected data."""
    received: int = 0
    """Bytes since the handshake."""
    verdict: Refusal | None = None
    is_judged: bool = False
    """Whether the engine's decision on the peer is pending."""
    is_open: bool = False
    finishing: bool = False
    """The engine closed it."""
    is_cut_off: bool = False
    """Whether inbound data was permanently lost, which blocks everything sent after it."""

    @property
    def is_watch(self) -> bool:
        """Whether this is a watch connection. An accepting end knows that once the peer has authenticated."""
        peer = None if self.machine is None else self.machine.peer
        return self.purpose is Purpose.WATCH or (peer is not None and peer.purpose is Purpose.WATCH)

    @property
    def channel(self) -> Channel | None:
        """The encrypted channel, available once both sides have accepted."""
        return self.machine.channel if self.machine is not None else None
