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

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe_attempt import ProbeAttempt
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import RecordReq

TRUSTED_INTERVALS = 30
"""Probe intervals after a member's last record during which relayed acks are trusted. One record per period serves all
observers. A lying relay can hide a failure for this long."""
ROUNDS = 4
"""Duration of a check in probe intervals. Each probe starts at most one, so this also bounds concurrent checks."""


class RelayedAckCheck:
    """Requests a fresh record from such members, and accuses those that don't provide one."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, suspicions: SuspicionTable) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._suspicions = suspicions
        self._in_flight: dict[MemberId, ProbeAttempt] = {}

    def __len__(self) -> int:
        return len(self._in_flight)

    def begin(self, now: float, probe: ProbeAttempt, relay: MemberId) -> None:
        """Start a check, unless one is running or the member's last record is recent."""
        settings = self._context.settings
        member = self._context.membership.get(probe.subject)
        if member is None or not settings.corroborate or probe.subject in self._in_flight:
            return
        if now - member.record_at > TRUSTED_INTERVALS * settings.probe_interval_s:
            self._in_flight[probe.subject] = probe
            self._run_round(now, probe, relay, 0)

    def end(self, id: MemberId) -> None:
        """End the check of a member, if there is one."""
        self._in_flight.pop(id, None)

    def _run_round(self, now: float, probe: ProbeAttempt, relay: MemberId, index: int) -> None:
        context = self._context
        id = probe.subject

        def done(at: float, answered: bool) -> None:
            member = context.membership.get(id)
            if self._in_flight.get(id) is not probe:
                return
            if answered or self._pinger.is_busy or context.standing.has_left or member is None or not member.is_live:
                self.end(id)
            elif member.incarnation != probe.incarnation:
                context.trace("probe", id, result="confirmed by a new record")
                self.end(id)
            elif index + 1 < ROUNDS:
                self._run_round(at, probe, relay, index + 1)
            else:
                self.end(id)
                context.record_evidence(at, member, "hearsay", by=relay)
                self._suspicions.accuse(at, member, probe.paths())

        self._pinger.ask(now, id, context.awareness.scale(context.settings.probe_interval_s), done, is_brief=True)
        if index:  # the first round only pings, which covers a lost datagram
            without = frozenset((context.own_id, id, relay))
            for one in (relay, *context.membership.sample_live(context.rng, context.settings.indirect_probes, without)):
                self._gossip.send(now, one, (RecordReq(id, probe.incarnation),))
