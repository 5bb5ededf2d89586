"""A planned stop: announce that this node expects to be back soon, and wait until the members have acked that.

The announcement is a field of the signed record, so a member that ignores the field still relays it. It is sent
directly, because the process exits before it could gossip. `detector.planned_restart` is the receiving side.
"""

from functools import partial
from math import ceil

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import PINGS_MAX, Pinger
from shoal.protocol.swim.detector.suspicion import restart_grace_s
from shoal.protocol.swim.detector.watch import Watches
from shoal.protocol.swim.effects import RestartAnnounced
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import STOP_GRACE_MAX_S

STOP_FANOUT = PINGS_MAX // 4
"""Members that are sent the announcement directly, besides the watchers. They gossip it to the rest."""
STOP_LONGEST_S = 1.0
"""The longest that an unresponsive member delays the exit."""
STOP_PINGS = 5
"""Transmissions to a member that does not ack."""


class StopSequence:
    """Publishes and delivers the announcement, and withdraws it if the process outlives it."""

    def __init__(self, context: Context, local: OwnRecord, pinger: Pinger, watches: Watches) -> None:
        self._context = context
        self._local = local
        self._pinger = pinger
        self._watches = watches
        self._pending_count = 0

    @property
    def under_way(self) -> bool:
        """Whether acks are outstanding."""
        return self._pending_count > 0

    def begin(self, now: float, grace_s: float) -> None:
        """See `Engine.announce_restart`."""
        context = self._context
        membership = self._context.membership
        if not 0 <= grace_s <= STOP_GRACE_MAX_S:
            raise InvalidRequest(f"the stop grace period must be 0 to {STOP_GRACE_MAX_S} seconds, not {grace_s:g}")
        targets: set[MemberId] = set()
        if grace_s and not self._context.standing.has_left:
            context.timers.arm(now + ceil(max(grace_s, restart_grace_s(context.settings))), Timer.STOP)
            self.republish(now)
            targets.update(membership.sample_live(context.rng, STOP_FANOUT, frozenset((context.own_id,))))
            targets.update(filter(membership.is_available, self._watches.watchers))
            if not targets and context.timers.deadline(Timer.RETRY) is not None:  # restarted, and not yet synced
                self._local.greet_contacts()
        self._pending_count += len(targets)
        if not self.under_way:
            context.emit(RestartAnnounced())
        for id in sorted(targets):
            self._send(id, STOP_PINGS, now, False)

    def republish(self, now: float) -> None:
        """Publish a record with what is left of the grace period. When `Timer.STOP` fires, that is nothing."""
        if not self._context.standing.has_left:
            self._local.update(now, self._local.profile)

    def _send(self, id: MemberId, pings_left: int, now: float, answered: bool) -> None:
        """Ping a member with the announcement until it acks, or announces its own restart."""
        if pings_left and not answered and self._context.membership.is_available(id):
            self._pinger.ask(
                now, id, STOP_LONGEST_S / STOP_PINGS, partial(self._send, id, pings_left - 1),
                claims=(Claim(self._local.record),), introduce=pings_left < STOP_PINGS,
            )  # fmt: skip
            return
        self._pending_count -= 1
        if not self.under_way:
            self._context.emit(RestartAnnounced())
