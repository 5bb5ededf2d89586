"""Mass failures: when several hosts fall silent together, one full probe stands for all of them.

The dial and the relays of a full probe show that this node's own network works, which it needs to establish only once.
A probe that finds a host silent is therefore the *witness* for the other suspects of a group. Those only get pings.
"""

from collections.abc import Mapping
from itertools import islice
from math import inf

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.late_accusations import LATE_INTERVALS
from shoal.protocol.swim.detector.suspicion import Finding, Suspicion
from shoal.protocol.ulid import MemberId

WITNESS_INTERVALS = 4
"""Probe intervals for which one full probe stands for the other suspects of a mass failure."""
GROUP_MIN = 4
"""Silent suspects from which one full probe stands for all. Packet loss alone rarely produces so many at once."""


class MassFailure:
    """The suspects whose hosts are reported to be silent, and the witness."""

    def __init__(self, context: Context, suspicions: Mapping[MemberId, Suspicion]) -> None:
        self._context = context
        self._suspicions = suspicions
        self._witnessed_at = -inf

    def includes(self, id: MemberId, size: int = 2) -> bool:
        """Return whether a member is one of at least `size` suspects whose hosts are reported to be silent."""
        if id not in self._suspicions or self._suspicions[id].finding > Finding.SILENT:
            return False
        silent = (one for one in self._suspicions.values() if one.finding <= Finding.SILENT)
        return any(islice(silent, size - 1, None))

    def shares_evidence(self, id: MemberId) -> bool:
        """Return whether pings are enough for a suspect, given a witness.

        They are not on a path that loses them, or if the accusation may come from the far side of a healing split.
        """
        context = self._context
        if not self.includes(id, GROUP_MIN) or (member := context.membership.get(id)) is None:
            return False
        accusers = filter(None, (context.membership.get(one.accuser) for one in member.entry.accusations))
        is_fresh = member.since - member.gone_at < LATE_INTERVALS * context.settings.probe_interval_s
        is_reliable = id not in context.paths and not context.times.of(id).is_relayed
        return is_fresh and is_reliable and any(one.status is Status.ALIVE for one in accusers)

    def record_witness(self, now: float) -> None:
        """Record that a full probe has found a host silent although this node's network works."""
        self._witnessed_at = now

    def has_witness(self, now: float) -> bool:
        """Return whether there was such a probe recently."""
        return now - self._witnessed_at < WITNESS_INTERVALS * self._context.settings.probe_interval_s

    def is_witnessed(self, now: float, id: MemberId) -> bool:
        """Return whether the witness stands for a suspect."""
        return self.has_witness(now) and self.shares_evidence(id)
