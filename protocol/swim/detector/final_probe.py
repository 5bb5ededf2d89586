"""The final probe: a few pings just before a suspicion expires.

They carry the accusations, so an ack carries the refutation. This bypasses the broadcast queues. A responsive member is
therefore never declared failed, even if a flood of accusations or fake identities delays its refutation.

This is an extension to SWIM, controlled by `Settings.final_probe`.
"""

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Answered, Pinger
from shoal.protocol.swim.detector.suspicion import Finding, Suspicion, grace_margin_s
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.values.evidence import is_host_silent
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim

FINAL_PROBES_MAX = 128
"""Concurrent final probes: a quarter of `PINGS_MAX`, so that many suspects cannot starve other pings. The rest wait for
one probe timeout."""
FINAL_PINGS = 3
"""Pings per final probe. At 14 % packet loss, one ping fails one time in 4, and three fail one time in 57."""
SILENT_FINAL_PINGS = 5
"""Pings per final probe of a silent host, whose refutation has had less time to arrive by gossip. The rest of a
group gets `FINAL_PINGS`."""


class FinalProbes:
    """Times and sends the final probes. `Suspicion.conclude` interprets their results."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._count = 0

    @property
    def is_busy(self) -> bool:
        """Whether another probe has to wait."""
        return self._pinger.is_busy or self._count >= FINAL_PROBES_MAX

    def start_at(self, id: MemberId, suspicion: Suspicion) -> float:
        """Return when to start a probe so that it ends by the deadline.

        For an exited process the last ping must follow the grace period, even if that delays the verdict.
        """
        settings = self._context.settings
        if not settings.final_probe:
            return suspicion.deadline
        length_s = self.length_s(id, suspicion)
        if suspicion.finding is Finding.GONE:
            until_last_ping_s = length_s * (FINAL_PINGS - 1) / FINAL_PINGS
            length_s = min(length_s, grace_margin_s(settings) + until_last_ping_s)
        return suspicion.deadline - length_s

    def length_s(self, id: MemberId, suspicion: Suspicion) -> float:
        """Return the length of a probe, which is shorter for an exited process with a short grace period."""
        settings = self._context.settings
        length_s = settings.probe_timeout_s
        if suspicion.finding is Finding.GONE:
            length_s = min(length_s, max(FINAL_PINGS * grace_margin_s(settings), self._pinger.shortest_wait_s(id)))
        return self._context.awareness.scale(length_s)

    def begin(self, now: float, id: MemberId, suspicion: Suspicion, done: Answered) -> None:
        """Ping a suspect with the accusations against it."""

        def end(at: float, answered: bool) -> None:
            self._count -= 1
            done(at, answered)

        self._count += 1
        claims = self._gossip.accusations_against(now, id)
        if suspicion.finding >= Finding.REFUSED and (member := self._context.membership.get(id)) is not None:
            # The acks of a process that restarted below this incarnation look like replays until it learns of it.
            claims = (Claim(member.record), *claims)
        self._pinger.ask(
            now,
            id,
            self.length_s(id, suspicion),
            end,
            claims=claims,
            introduce=True,
            is_brief=True,
            is_plain=suspicion.finding is Finding.SILENT,
            times=_count_pings(suspicion),
        )


def _count_pings(suspicion: Suspicion) -> int:
    has_dialed_in_vain = suspicion.finding is Finding.SILENT and is_host_silent(suspicion.paths)
    return SILENT_FINAL_PINGS if has_dialed_in_vain or suspicion.is_self_confirmed else FINAL_PINGS
