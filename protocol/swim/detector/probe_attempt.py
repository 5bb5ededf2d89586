"""One attempt to reach a member: directly, through relays (SWIM section 3.1) and over TCP (memberlist's fallback).

Every probe uses it, whatever its reason. Its owner chooses the steps and is told of each response. The outcome on
each path becomes the evidence for an accusation.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Self

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.values.evidence import PathKind, PathResult, PathTried
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import PingReq

RELAY_CANDIDATES = 24
"""Members sampled to replace relays that are suspects themselves."""
TRIED_SHARE = 0.3
"""A nack within this fraction of the relay's time comes from a relay that was too busy to ping the subject."""


@dataclass(slots=True)
class ProbeAttempt:
    """The paths tried so far, and their outcomes."""

    context: Context
    gossip: Gossiper
    pinger: Pinger
    report: Callable[[float, Self, PathResult, MemberId | None], None]
    """Called with each response and its relay, if any, after it has been recorded."""
    subject: MemberId
    incarnation: int
    """The subject's incarnation at the start. Silence is evidence against that incarnation only."""
    relays: dict[MemberId, PathResult] = field(default_factory=dict)
    relay_number: int | None = None
    """Sequence number for the relays. Those of direct pings prove an address only if nobody else has seen them."""
    stream: int | None = None
    dial_count: int = 0
    stream_result: PathResult = PathResult.SILENCE
    stream_detail: str = "no answer"
    busy_until: dict[MemberId, float] = field(default_factory=dict)
    """For each relay that is not known to have tried, the earliest time for a nack that shows it."""

    def ask_relays(self, now: float, wait_s: float, count: int, preferred: MemberId | None = None) -> None:
        """Send SWIM's ping-req to `count` random members, allowing them `wait_s` seconds. Suspects are a last resort.

        In a large cluster one relay is by default a long-lived peer, in case the others are fake identities. If all are
        in other datacenters, a local one is added.
        """

        def is_suspect(id: MemberId) -> bool:
            member = context.membership.get(id)
            return member is None or member.status is not Status.ALIVE or id in context.membership.restarting

        context = self.context
        without = frozenset((self.context.own_id, self.subject))
        self._expect_relays()
        relays = context.membership.sample_live(context.rng, count, without)
        if any(map(is_suspect, relays)):
            candidates = context.membership.sample_live(context.rng, RELAY_CANDIDATES, without)
            relays = [id for id in candidates if not is_suspect(id)][:count] or relays
        preferred = preferred or context.long_lived_peers.sample()
        if relays and preferred is not None and preferred not in (*without, *relays) and not is_suspect(preferred):
            relays[0] = preferred
        if relays and all(map(context.datacenters.is_remote, relays)):
            relays += self._sample_local_relay()
        self.ask(now, relays, wait_s)

    def _sample_local_relay(self) -> list[MemberId]:
        context = self.context
        for status in (Status.ALIVE, Status.SUSPECT):
            sampled = context.datacenters.sample_neighbors(context.rng, context.own_id, 2, status)
            if others := [id for id in sampled if id != self.subject]:
                return others[:1]
        return []

    def ask(self, now: float, relays: Sequence[MemberId], wait_s: float) -> None:
        """Send the ping-req to these members."""
        request = PingReq(self._expect_relays(), self.subject, max(1, int(wait_s * 1000)))
        tried_s = TRIED_SHARE * min(wait_s, self.context.settings.probe_timeout_s)
        for relay in relays:
            self.relays[relay] = PathResult.SILENCE
            self.busy_until[relay] = now + tried_s + self._link_delay_s(relay)
            self.gossip.send(now, relay, (request,))

    def _expect_relays(self) -> int:
        if self.relay_number is None:
            self.relay_number = self.pinger.expect(self.subject, self._handle_relayed)
        return self.relay_number

    @property
    def link_delay_s(self) -> float:
        """The longest known round trip to a relay in another datacenter."""
        return max(map(self._link_delay_s, self.relays), default=0.0)

    def _link_delay_s(self, relay: MemberId) -> float:
        rtt_s = self.context.times.rtt_s(relay) if self.context.datacenters.is_remote(relay) else None
        return min(rtt_s or 0.0, self.context.settings.probe_timeout_s)

    def is_inconclusive(self, relay: MemberId) -> bool:
        """Return whether a relay is silent, but may only be behind a broken link."""
        return self.relays[relay] is PathResult.SILENCE and self.context.datacenters.is_remote(relay)

    def _handle_relayed(self, now: float, sender: MemberId, result: PathResult) -> bool:
        if self.relays.get(sender, result) is result:  # not asked, or a duplicate
            return False
        self.relays[sender] = result
        self.context.answered_at, self.context.answered_by = now, sender
        if now >= self.busy_until.get(sender, now):
            self.busy_until.pop(sender, None)
        self.report(now, self, result, sender)
        return True

    def dial(self) -> None:
        """Open a stream to the subject."""
        self.dial_count += 1
        if self.stream_result is PathResult.UNKNOWN:
            self.stream_result, self.stream_detail = PathResult.SILENCE, "no answer"
        self.stream = self.pinger.dial(self.subject, self._handle_dialed)

    def _handle_dialed(self, now: float, result: PathResult, detail: str) -> None:
        if self.stream_result is not PathResult.ACCEPTED or result in (PathResult.REFUSED, PathResult.ACK):
            self.stream_result, self.stream_detail = result, detail
        elif result is PathResult.UNKNOWN:
            self.stream_detail = detail  # why the handshake failed
        self.report(now, self, result, None)

    def end(self) -> None:
        """Stop waiting for the relays. A dial can outlast its probe."""
        if self.relay_number is not None:
            self.pinger.forget(self.relay_number)

    def paths(self) -> tuple[PathTried, ...]:
        """Return the paths tried, as evidence."""
        tried = [PathTried(PathKind.DIRECT, PathResult.SILENCE)]
        for relay, result in self.relays.items():
            if self.is_inconclusive(relay):
                continue
            is_busy = result is PathResult.NACK and relay in self.busy_until
            detail = "the relay was too busy to try" if is_busy else ""
            tried.append(PathTried(PathKind.RELAY, result, relay, detail=detail, is_busy=is_busy))
        if self.stream is not None:
            tried.append(PathTried(PathKind.STREAM, self.stream_result, detail=self.stream_detail))
        return tuple(tried)
