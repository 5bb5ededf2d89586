"""Checks members that respond only through relays.

A relay can forge an indirect ack for a dead member. In a four-member cluster every probe uses the same relays, and
during a Sybil attack nearly all relays belong to the attacker. A member that is reachable only indirectly must
therefore publish a freshly signed record:

0            1 interval         2                  3                  4
|-- ping ----|-- ping, and record-req through relays, each interval --|  accusation

A direct ack, the probe's stream or a record with a higher incarnation ends the check. A member behind a broken link is
thus never suspected. It publishes a new record about every 30 probe intervals, which raises no event.

This is an extension to SWIM and Lifeguard, controlled by `Settings.corroborate`.
"""

from collections.abc import Callable
from dataclasses import dataclass

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import PathTried
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe_attempt import ProbeAttempt
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import RecordReq

TRUSTED_INTERVALS = 30
"""Probe intervals after a member's last record during which relayed acks are trusted. One record per period serves all
observers. A lying relay can hide a failure for this long."""
ROUNDS = 4
"""Duration of a check in probe intervals. Each probe starts at most one, so this also bounds concurrent checks."""

Accuse = Callable[[float, Member, tuple[PathTried, ...]], None]


@dataclass(slots=True)
class _Check:
    """The state of one check."""

    probe: ProbeAttempt
    relay: MemberId
    """The relay that forwarded the ack."""
    round_count: int = 0


class RelayedAckCheck:
    """Requests a fresh record from such members, and accuses those that don't provide one."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, accuse: Accuse) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._accuse = accuse
        self._in_flight: dict[MemberId, _Check] = {}

    def __len__(self) -> int:
        return len(self._in_flight)

    def begin(self, now: float, probe: ProbeAttempt, relay: MemberId) -> None:
        """Start a check, unless one is running or the member's last record is recent."""
        settings, member = self._context.settings, self._context.membership.get(probe.subject)
        if member is None or not settings.corroborate or probe.subject in self._in_flight:
            return
        if now - member.record_at > TRUSTED_INTERVALS * settings.probe_interval_s:
            self._in_flight[probe.subject] = _Check(probe, relay)
            self.handle_timer(now, probe.subject)

    def end(self, id: MemberId) -> None:
        """End the check of a member, if there is one."""
        if self._in_flight.pop(id, None) is not None:
            self._context.timers.disarm(Timer.RELAYED_ACK, id)

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Run the next round, or accuse the member after the last one."""
        context, check = self._context, self._in_flight[id]
        member = context.membership.get(id)
        if context.silent or member is None or not member.is_live:
            self.end(id)
        elif member.record.incarnation != check.probe.incarnation:
            context.trace("probe", id, result="confirmed by a new record")
            self.end(id)
        elif check.round_count == ROUNDS:
            self.end(id)
            context.record_evidence(now, member, "hearsay", by=check.relay)
            self._accuse(now, member, check.probe.paths())
        else:
            self._ask(now, check)

    def _ask(self, now: float, check: _Check) -> None:
        context, id = self._context, check.probe.subject

        def done(at: float, answered: bool) -> None:
            del at
            if answered:
                self.end(id)

        wait_s = context.awareness.scale(context.settings.probe_interval_s)
        context.timers.arm(now + wait_s, Timer.RELAYED_ACK, id)
        self._pinger.ask(now, id, wait_s, done, is_brief=True)
        if check.round_count:  # the first round only pings, which covers a lost datagram
            without = frozenset((context.own_id, id, check.relay))
            others = context.membership.sample_live(context.rng, context.settings.indirect_probes, without)
            for relay in (check.relay, *others):
                self._gossip.send(now, relay, (RecordReq(id, check.probe.incarnation),))
        check.round_count += 1
