"""The outcomes of this node's recent probes, from which the cluster's status estimates packet loss.

Retries, relays and TCP keep a member alive on a path that drops 40% of its packets, so the failure detector's verdicts
say nothing about loss. The first ping of each probe does, once the other reasons for a missing ack are excluded. A
probe that times out repeats its ping with the same sequence number:

    first ping         afterwards                                           outcome
    acked in time                                                           delivered
    timed out          both pings are acked: the member is slow or far      delivered
    timed out          the member responds, but at most one ping is acked   lost
    timed out          no response on any path: the member may be down      not counted

The log only observes. It sends nothing, and the failure detector does not read it.
"""

from collections import deque
from typing import NamedTuple

import msgspec

from shoal.protocol.ulid import MemberId

WINDOW_INTERVALS = 60
"""How many probe intervals an outcome is reported for: a minute in the lan profile."""
PROBES_MAX = 64
"""Probes in the log. At most one starts per interval, on average."""
SETTLE_INTERVALS = 2
"""A probe is reported only after this many intervals, because the second ack of a slow member may be on its way."""


class ProbeOutcome(NamedTuple):
    """What became of one probe of a member that was running."""

    subject: MemberId
    age_intervals: int
    is_lost: bool


class _Entry(msgspec.Struct, gc=False):
    at: float
    subject: MemberId
    number: int
    missing_acks: int
    has_responded: bool


class ProbeLog:
    """The last `PROBES_MAX` probes."""

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._entries: deque[_Entry] = deque()
        self._timed_out: dict[int, _Entry] = {}
        """The entries whose ping was repeated, by sequence number."""

    def record_timeout(self, began_at: float, subject: MemberId, number: int) -> None:
        """Record that a probe's ping has timed out, and is being repeated."""
        entry = _Entry(began_at, subject, number, missing_acks=2, has_responded=False)
        self._append(entry)
        self._timed_out[number] = entry

    def record_response(self, began_at: float, subject: MemberId, number: int) -> None:
        """Record that a probe has succeeded, on any path."""
        if (entry := self._timed_out.get(number)) is not None:
            entry.has_responded = True
        else:
            self._append(_Entry(began_at, subject, number, missing_acks=0, has_responded=True))

    def record_ack(self, sender: MemberId, number: int) -> None:
        """Record any ack, including one that arrives after its probe has ended."""
        entry = self._timed_out.get(number)
        if entry is not None and entry.subject == sender:
            entry.missing_acks -= 1

    def _append(self, entry: _Entry) -> None:
        if len(self._entries) == PROBES_MAX:
            self._timed_out.pop(self._entries.popleft().number, None)
        self._entries.append(entry)

    def outcomes(self, now: float) -> list[ProbeOutcome]:
        """Return the outcomes within the window, oldest first."""
        outcomes = []
        for entry in self._entries:
            age_intervals = int((now - entry.at) / self._interval_s)
            if entry.has_responded and SETTLE_INTERVALS <= age_intervals < WINDOW_INTERVALS:
                outcomes.append(ProbeOutcome(entry.subject, age_intervals, is_lost=entry.missing_acks > 0))
        return outcomes
