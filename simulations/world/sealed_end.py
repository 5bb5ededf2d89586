"""One end of a sealed stream: whose it is, how far it has come, and what arrived and was not read yet."""

from collections import deque
from dataclasses import dataclass, field
from typing import Optional

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.node import Node

END = b""
"""What a socket returns behind the last byte."""
RESET = None
"""The other process is gone."""


@dataclass(slots=True, eq=False)
class StreamEnd:
    """Times are virtual seconds."""

    node: Node
    number: int
    """The node's own for this stream."""
    began_at: float
    dialled: bool
    purpose: Purpose | None = None
    """What it was dialled for."""
    wanted: MemberId | None = None
    """Who must answer."""
    far: Optional["StreamEnd"] = None
    """The other end; None until it is connected."""
    machine: Initiator | Responder | None = None
    """None until the process knows that it is connected."""
    inbox: deque[bytes | None] = field(default_factory=deque)
    arrives_at: float = 0.0
    """When the last of what is on its way arrives: bytes keep their order."""
    due: float = 0.0
    """How long it waits for what must come next."""
    received: int = 0
    """Bytes since the handshake."""
    verdict: Refusal | None = None
    is_judged: bool = False
    """The engine was asked to judge the peer, and has not answered."""
    is_open: bool = False
    finishing: bool = False
    """The engine closed it."""
    is_cut_off: bool = False
    """Something on its way here was lost for good; nothing that was sent later can arrive before it."""

    @property
    def is_watch(self) -> bool:
        """Whether this is a watch connection. An accepting end knows that once the peer has authenticated."""
        peer = None if self.machine is None else self.machine.peer
        return self.purpose is Purpose.WATCH or (peer is not None and peer.purpose is Purpose.WATCH)

    @property
    def channel(self) -> Channel | None:
        """What seals its messages, once both sides have accepted."""
        return self.machine.channel if self.machine is not None else None
