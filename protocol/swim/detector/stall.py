"""Stalls: this process itself did not run, so the silence of others in that time is no evidence about them.

A deadline that passed unserved by more than a tenth of the probe timeout means that the process did not run. All
deadlines move by that much, and at first at least one probe timeout into the future, so that what waits in the sockets
is read before; not again at once, for a process that is stopped half of the time would else never serve a timer.
"""

from shoal.protocol.swim.context import Context

STALL_SHARE = 0.1
"""A timer this share of the probe timeout late is a stall: 50 ms at lan, more than scheduling noise."""
DOUBT_SHARE = 0.5
"""A stall of more than this share of the probe timeout could have cost an answer: it feeds awareness, and the probe
under way begins anew. (When each stall began it anew, a process that stood still for 0.12 s of each 1.1 probed one dead
member for half a minute, and nobody else.)"""
LATE_WEIGHT = 0.25
"""Share of a new timer's lateness in the smoothed one."""
GRACE_PAUSE = 2
"""Probe intervals between two stalls after which deadlines wait for a whole probe timeout."""


class StallDetector:
    """Asked at the head of every input, before anything is concluded from silence."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._shortest_s = context.settings.probe_timeout_s * STALL_SHARE
        self._last_grace_at = float("-inf")

    def check(self, now: float) -> bool:
        """Postpone deadlines if the process was stalled until now; return whether that could have cost an answer."""
        context = self._context
        due = context.timers.next_at()
        if due is None or now < due:
            return False
        if now - context.timers.cut_at <= context.settings.probe_timeout_s * DOUBT_SHARE:
            return False  # the timers wait for their turns, and datagrams are read in between
        context.late_s += LATE_WEIGHT * (now - due - context.late_s)
        if now - due <= self._shortest_s:
            return False
        settings = context.settings
        context.stalled_at, context.stall_s = now, now - due
        context.counters.stalls += 1
        is_long = context.stall_s > settings.probe_timeout_s * DOUBT_SHARE
        if is_long:
            context.awareness.apply_delta(1)
        grace_s = 0.0
        if now - self._last_grace_at > GRACE_PAUSE * settings.probe_interval_s:
            self._last_grace_at, grace_s = now, settings.probe_timeout_s
        context.timers.postpone(context.stall_s, now + grace_s)
        return is_long
