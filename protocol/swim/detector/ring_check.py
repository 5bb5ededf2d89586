"""Ring checks: when several hosts fall silent together, each node looks for more among its successors.

Random probes need about ln(v) probe intervals to find the last of v victims. A walk along the ring of `watch` finds
them all at once:

    this node --> suspect --> no ack --> no ack --> ack
                  (skipped)   (probed)   (probed)   (the walk ends; that member checks the rest)

Each victim thus has one accuser, its closest surviving predecessor, and most nodes send a single ping.
"""

from collections.abc import Iterator
from itertools import islice
from math import inf

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.corroboration import Corroborator
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.detector.watch import ring_successors
from shoal.protocol.ulid import MemberId

STEPS_MAX = 16
"""Members pinged per walk. If half of the cluster fails, one node in 65,536 has more dead successors in a row."""
STEP_SHARE = 0.2
"""The wait for each ack, as a fraction of the probe timeout. A late ack costs only a probe."""


class RingCheck:
    """Starts at most one walk per probe interval."""

    def __init__(
        self, context: Context, pinger: Pinger, suspicions: SuspicionTable, corroborator: Corroborator
    ) -> None:
        self._context = context
        self._pinger = pinger
        self._suspicions = suspicions
        self._corroborator = corroborator
        self._began_at = -inf

    def handle_suspected(self, now: float, id: MemberId) -> None:
        """Start a walk if a new suspect is one of several whose hosts are reported to be silent."""
        context = self._context
        is_due = now - self._began_at >= context.awareness.scale(context.settings.probe_interval_s)
        if is_due and self._suspicions.is_in_mass_failure(id):
            self._began_at = now
            unsuspected = (one for one in ring_successors(context) if self._suspicions.suspicion(one) is None)
            self._step(now, islice(unsuspected, STEPS_MAX))

    def _step(self, now: float, successors: Iterator[MemberId]) -> None:
        context, id = self._context, next(successors, None)
        if id is None or context.silent or self._pinger.is_busy:
            return

        def done(at: float, answered: bool) -> None:
            if not answered:
                self._corroborator.check_host(at, id)
                self._step(at, successors)

        wait_s = max(STEP_SHARE * context.settings.probe_timeout_s, self._pinger.shortest_wait_s(id))
        self._pinger.ask(now, id, wait_s, done, is_plain=True)
