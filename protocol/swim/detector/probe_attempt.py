"""One attempt to reach a member: directly, through relays (SWIM section 3.1) and over TCP (memberlist's fallback).

Regular probes and corroborations both use it. The outcome on each path becomes the evidence for an accusation.
"""

from dataclasses import dataclass, field

from shoal.protocol.purpose import Purpose
from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import RELAY_BUSY, PathKind, PathResult, PathTried
from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import PingReq

RELAY_CANDIDATES = 24
"""Members sampled to replace relays that are suspects themselves."""
TRIED_SHARE = 0.3
"""A nack within this fraction of the relay's time comes from a relay that was too busy to ping the subject."""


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
    busy_relays: tuple[MemberId, ...] = ()
    tried_at: float = 0.0
    """The earliest time for a nack from a relay that did ping the subject."""

    def ask_relays(self, now: float, context: Context, gossip: Gossiper, wait_s: float, count: int) -> None:
        """Send SWIM's ping-req to `count` random members, allowing them `wait_s` seconds. Suspects are a last resort.

        In a large cluster one relay is a long-lived peer, in case the others are fake identities.
        """

        def is_suspect(id: MemberId) -> bool:
            member = context.membership.get(id)
            return member is None or member.status is not Status.ALIVE

        self.relays, self.busy_relays = {}, ()
        self.tried_at = now + TRIED_SHARE * min(wait_s, context.settings.probe_timeout_s)
        without = frozenset((context.own_id, self.subject))
        if self.relay_number is None:
            self.relay_number = context.number()
        relays = context.membership.sample_live(context.rng, count, without)
        if any(map(is_suspect, relays)):
            candidates = context.membership.sample_live(context.rng, RELAY_CANDIDATES, without)
            relays = [id for id in candidates if not is_suspect(id)][:count] or relays
        long_lived = context.long_lived_peers.sample() if relays else None
        if long_lived is not None and long_lived not in (*without, *relays) and not is_suspect(long_lived):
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

    def handle_nack(self, now: float, context: Context, sender: MemberId) -> None:
        """Record that a relay is healthy but did not reach the subject."""
        if self.relays.get(sender) is PathResult.SILENCE:
            self.relays[sender] = PathResult.NACK
            context.answered_at = now
            if now < self.tried_at:
                self.busy_relays += (sender,)

    def record_dial(self, result: PathResult, detail: str) -> None:
        """Record the outcome of a dial. Once the host has responded, only a closed port changes it."""
        if result is PathResult.REFUSED or self.stream_result in (PathResult.SILENCE, PathResult.UNKNOWN):
            self.stream_result, self.stream_detail = result, detail
        elif self.stream_result is PathResult.ACCEPTED and result is PathResult.UNKNOWN:
            self.stream_detail = detail  # why the handshake failed

    def paths(self) -> tuple[PathTried, ...]:
        """Return the paths tried, as evidence."""
        tried = [PathTried(PathKind.DIRECT, PathResult.SILENCE)]
        for relay, result in self.relays.items():
            tried.append(
                PathTried(PathKind.RELAY, result, relay, detail=RELAY_BUSY if relay in self.busy_relays else "")
            )
        if self.stream is not None:
            tried.append(PathTried(PathKind.STREAM, self.stream_result, detail=self.stream_detail))
        return tuple(tried)
