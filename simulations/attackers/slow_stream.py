"""A slowloris attack: opens streams to every member and never finishes them."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.sync.listing import END, START
from shoal.protocol.wire.message import (
    Claim,
    Join,
    StreamMessage,
    StreamPing,
    SyncBuckets,
    SyncEnd,
    SyncRoot,
    SyncSummaries,
)
from shoal.simulations.attackers.attacker import Attacker

HELD_MAX = 2_000
"""Maximum number of open streams, which is several times what a campaign's largest cluster accepts."""
SPEAKS_EACH = 3
"""One in this many sends is a message on an open stream, usually out of sequence."""


class SlowStream(Attacker):
    """Completes handshakes, and then stays silent, abandons a sync, or sends messages out of sequence."""

    kind = "slow_stream"

    def prepare(self) -> None:
        self._open: list[int] = []

    def send_next(self) -> None:
        """Open one more stream, or send a message on one that is open."""
        target = self.next_target()
        if target is None:
            return
        if len(self._streams) < HELD_MAX:
            purpose = self.rng.choice((Purpose.SYNC, Purpose.SYNC, Purpose.JOIN, Purpose.PING))
            self.dial(target, purpose)
        if self._open and self.rng.randrange(SPEAKS_EACH) == 0:
            self.counts["words"] += 1
            self.send_on_stream(self.rng.choice(self._open), self._choose_message())

    def _choose_message(self) -> StreamMessage:
        words: tuple[StreamMessage, ...] = (
            SyncRoot(self.rng.randbytes(16), bytes(16)),
            SyncBuckets(bytes(4_096), bytes(16)),
            SyncSummaries(bytes((0,)), START, END, ()),
            SyncEnd(),
            StreamPing(self.rng.getrandbits(32)),
            Join(Claim(self.node.engine.local.record)),
        )
        return self.rng.choice(words)

    def handle_opened(self, stream: int) -> None:
        super().handle_opened(stream)
        self._open.append(stream)

    def handle_closed(self, stream: int) -> None:
        super().handle_closed(stream)
        if stream in self._open:
            self._open.remove(stream)
