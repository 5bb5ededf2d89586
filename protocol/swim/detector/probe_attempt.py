"""One attempt to reach a member: directly, through relays (SWIM section 3.1) and over TCP (memberlist's fallback).

Regular probes and corroborations both use it. The outcome on each path becomes the evidence for an accusation.
"""

from dataclasses import dataclass, field

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import PathKind, PathResult, PathTried
from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import PingReq


@dataclass(slots=True)
class ProbeAttempt:
    """The paths tried so far, and their outcomes."""

    number: int
    """Sequence number of the direct pings."""
    subject: MemberId
    incarnation: int
    """The subject's incarnation at the start. Silence is evidence against that incarnation only."""
    relays: dict[MemberId, PathResult] = field(default_factory=dict)
    relay_number: int | None = None
    """Sequence number for the relays. It differs from `number`, which proves an address only if nobody else has seen
    it."""
    stream: int | None = None
    stream_result: PathResult = PathResult.SILENCE
    stream_detail: str = "no answer"

    def ask_relays(self, now: float, context: Context, gossip: Gossiper, wait_s: float) -> None:
        """Send SWIM's ping-req to random members, allowing them `wait_s` seconds.

        In a large cluster one relay is a long-lived peer, in case the others are fake identities.
        """
        without = frozenset((context.own_id, self.subject))
        if self.relay_number is None:
            self.relay_number = context.number()
        relays = context.membership.sample_live(context.rng, context.settings.indirect_probes, without)
        long_lived = context.long_lived_peers.sample() if relays else None
        if long_lived is not None and long_lived not in without and long_lived not in relays:
            relays[0] = long_lived
        for relay in relays:
            self.relays[relay] = PathResult.SILENCE
            gossip.send(now, relay, (PingReq(self.relay_number, self.subject, max(1, int(wait_s * 1000))),))

    def dial(self, context: Context) -> int | None:
        """Open a stream to the subject. Return its number, or None if the address is unknown."""
        address = context.address(self.subject)
        if address is not None:
            self.stream = context.new_stream()
            context.emit(Dial(self.stream, self.subject, address, Purpose.PING))
        return self.stream

    def handle_nack(self, sender: MemberId) -> None:
        """Record that a relay is healthy but could not reach the subject."""
        if self.relays.get(sender) is PathResult.SILENCE:
            self.relays[sender] = PathResult.NACK

    def handle_stream_failed(self, reason: str, *, refused: bool) -> None:
        """Record why the dial failed. `refused` means that the host reported the port as closed."""
        self.stream_detail = reason
        if refused:
            self.stream_result = PathResult.REFUSED

    def paths(self) -> tuple[PathTried, ...]:
        """Return the paths tried, as evidence."""
        tried = [PathTried(PathKind.DIRECT, PathResult.SILENCE)]
        tried += [PathTried(PathKind.RELAY, result, relay) for relay, result in self.relays.items()]
        if self.stream is not None:
            tried.append(PathTried(PathKind.STREAM, self.stream_result, detail=self.stream_detail))
        return tuple(tried)
