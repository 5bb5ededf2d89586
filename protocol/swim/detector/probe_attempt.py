"""An inquiry: is a member alive? Asked directly, through relays (SWIM's indirect probe), and by a stream.

A probe and the corroboration of another member's accusation are both such an inquiry. What came back on each way is the
evidence for what follows (SWIM section 3.1; the stream is memberlist's TCP fallback).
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
    """One under way."""

    number: int
    """Of the pings that this node sends itself."""
    subject: MemberId
    incarnation: int
    """The subject's, when the inquiry began: silence is evidence about that one alone."""
    relays: dict[MemberId, PathResult] = field(default_factory=dict)
    relay_number: int | None = None
    """What relays answer with. Another one: an address is proven by the echo of a number that was sent there alone."""
    stream: int | None = None
    stream_result: PathResult = PathResult.SILENCE
    stream_detail: str = "no answer"

    def ask_relays(self, now: float, context: Context, gossip: Gossiper, wait_s: float) -> None:
        """Have some members ping the subject (SWIM's ping-req), each with so many seconds to answer.

        In a crowd one of them is an old acquaintance: the others may all be made up.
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
        """Open a stream to the subject; return its number, or None where no address is known."""
        address = context.address(self.subject)
        if address is not None:
            self.stream = context.new_stream()
            context.emit(Dial(self.stream, self.subject, address, Purpose.PING))
        return self.stream

    def handle_nack(self, sender: MemberId) -> None:
        """Note that a relay is well but could not reach the subject."""
        if self.relays.get(sender) is PathResult.SILENCE:
            self.relays[sender] = PathResult.NACK

    def handle_stream_failed(self, reason: str, *, refused: bool) -> None:
        """Note why the stream gave no answer; `refused`: nobody listens at that port, by the subject's host."""
        self.stream_detail = reason
        if refused:
            self.stream_result = PathResult.REFUSED

    def paths(self) -> tuple[PathTried, ...]:
        """Return the ways tried, as evidence."""
        tried = [PathTried(PathKind.DIRECT, PathResult.SILENCE)]
        tried += [PathTried(PathKind.RELAY, result, relay) for relay, result in self.relays.items()]
        if self.stream is not None:
            tried.append(PathTried(PathKind.STREAM, self.stream_result, detail=self.stream_detail))
        return tuple(tried)
