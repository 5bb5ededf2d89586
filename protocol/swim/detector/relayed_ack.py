"""Hearsay: a relay's ack is the relay's word, and a relay may lie that a dead member has answered it.

Among four members each probe asks the same relays, and among a crowd of made-up members nearly all relays are the
insider's. So a member that only relays vouch for has to prove that it lives, by what nobody else can sign:

0            1 interval         2                  3                  4
|-- ping ----|-- ping, and record-req through relays, each interval --|  accusation

Its own ack ends the check, and so does the probe's stream, or a record with a higher incarnation. So a member behind a
cut link is never suspected: it publishes a record each half minute, which is no change that anybody is shown.

Ours beyond SWIM and Lifeguard; `Settings.corroborate` switches it off.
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
"""Probe intervals after a member's last record in which relays are believed. All who cannot reach it share one record
in that time; a death that follows a record can be hidden for so long."""
ROUNDS = 4
"""Probe intervals of one check. Each probe begins one check at most, so some four are under way at most."""

Accuse = Callable[[float, Member, tuple[PathTried, ...]], None]


@dataclass(slots=True)
class _Check:
    """One under way."""

    probe: ProbeAttempt
    relay: MemberId
    """The one that vouched for the subject."""
    round_count: int = 0


class RelayedAckCheck:
    """Checks members whose probes only a relay has answered."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, accuse: Accuse) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._accuse = accuse
        self._in_flight: dict[MemberId, _Check] = {}

    def __len__(self) -> int:
        return len(self._in_flight)

    def begin(self, now: float, probe: ProbeAttempt, relay: MemberId) -> None:
        """Check the subject of a probe, unless that is under way, or its last record is recent."""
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
        """Ask the member once more, or accuse it after the last round."""
        context, check = self._context, self._in_flight[id]
        member = context.membership.get(id)
        if context.silent or member is None or not member.is_live:
            self.end(id)
        elif member.record.incarnation != check.probe.incarnation:
            context.trace("probe", id, result="proved by a new record")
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
        if check.round_count:  # after a lost datagram the first round is enough
            without = frozenset((context.own_id, id, check.relay))
            others = context.membership.sample_live(context.rng, context.settings.indirect_probes, without)
            for relay in (check.relay, *others):
                self._gossip.send(now, relay, (RecordReq(id, check.probe.incarnation),))
        check.round_count += 1
