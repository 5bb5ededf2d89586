"""Follows member events to notice members that keep going down, or that run where nobody can reach them."""

from collections.abc import Iterator
from typing import Final

import msgspec

from shoal.api.facade.excuses import excuse_of
from shoal.api.facade.explain import find_key_mismatch
from shoal.node.events.bus import STATUS_CHANGES
from shoal.node.node import Node
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.swim.values.evidence import Cause, PathResult, dial_result
from shoal.protocol.ulid import MemberId, format_ulid

FLAP_WINDOW_S: Final = 600.0
FLAPS_MIN: Final = 3
"""Failures and crashes within the window. Announced restarts and refuted suspicions do not count."""
REFUTATION_INTERVALS: Final = 60
"""For this many probe intervals, a refutation is taken as a sign that the member is running."""
REFUTATIONS_MIN: Final = 3
"""Needed to doubt an address that has worked before. For one that never has, a single refutation is enough."""

DOWN: Final = (Status.SUSPECT, Status.FAILED)


class _History(msgspec.Struct):
    """A member's latest troubles at one address. Times are on the engine's clock, oldest first."""

    last: Change
    outages: tuple[float, ...] = ()
    refutations: tuple[float, ...] = ()
    """By its current process, since it last acknowledged a probe."""
    rtt_s: float | None = None
    """The smoothed round-trip time as of `last`. Every acknowledged probe changes it."""


class Outages:
    """Keeps one small entry for each listed member that has ever been suspected."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._histories: dict[MemberId, _History] = {}
        node.event_log.subscribe(self._record, *STATUS_CHANGES)

    def _record(self, change: Change) -> None:
        member = self._node.membership.get(change.id)
        history = self._histories.pop(change.id, None)
        if member is None or change.status is Status.LEFT:
            return
        # Troubles at an earlier address say nothing about the current one.
        if history is None or history.last.address != change.address:
            if change.status not in DOWN:
                return
            history = _History(change)
        self._histories[change.id] = history
        self._update(history, change, member.record.begun, is_excused=excuse_of(self._node, member) is not None)

    def _update(self, history: _History, change: Change, begun: int, *, is_excused: bool) -> None:
        """Add a change to a history. `begun` is the incarnation at which the member's current process started."""
        before = history.last
        has_restarted = before.incarnation < begun
        may_be_our_fault = self._node.completeness.is_unconfirmed(change.id)

        # A supervisor may restart a crashed process before it is declared failed.
        has_crashed = has_restarted and before.status is Status.SUSPECT
        is_outage = change.kind is ChangeKind.FAILED or has_crashed
        if is_outage and not may_be_our_fault and not is_excused:
            history.outages = (*history.outages, change.at)[-FLAPS_MIN:]

        # Refutations suggest a wrong address only while nothing else explains the suspicions.
        rtt_s = self._node.engine.round_trip_s(change.id)
        has_acknowledged = rtt_s != history.rtt_s
        is_explained = has_restarted or may_be_our_fault or self._is_refused_at_proven_address(change)
        has_refuted = before.status in DOWN and change.status is Status.ALIVE
        if has_acknowledged or is_explained:
            history.refutations = ()
        elif has_refuted:
            history.refutations = (*history.refutations, change.at)[-REFUTATIONS_MIN:]

        history.last = change
        history.rtt_s = rtt_s

    def _is_refused_at_proven_address(self, change: Change) -> bool:
        """A refusal means that the process has exited, provided that the address has worked before."""
        is_refused = change.evidence is not None and dial_result(change.evidence.paths) is PathResult.REFUSED
        return is_refused and self._node.engine.gossip.proofs.is_proven(change.id, change.address)

    def has_exited(self, id: str) -> bool:
        """Return whether a member failed because its port refused connections, or its gateways saw it exit."""
        member = self._node.member_list.find(id)
        entry = None if member is None else self._node.member_list.get(member.id)
        if entry is None:
            return False
        current = (one for one in entry.evidence if one.incarnation == entry.member.incarnation)
        return any(one.cause is Cause.EXITED for one in current)

    def has_other_key(self, id: str) -> bool:
        """Return whether a node at a failed member's IP address has used another cluster key since the failure."""
        member = self._node.member_list.find(id)
        entry = None if member is None else self._node.member_list.get(member.id)
        return entry is not None and find_key_mismatch(self._node, entry) is not None

    def flapping(self) -> set[str]:
        """Return the IDs of the members that keep going down."""
        since = self._node.driver.now - FLAP_WINDOW_S
        histories = self._histories.items()
        return {format_ulid(id) for id, one in histories if len(one.outages) == FLAPS_MIN and one.outages[0] >= since}

    def unreachable(self) -> Iterator[str]:
        """Yield the IDs of the members that refute suspicions, but apparently cannot be reached."""
        engine = self._node.engine
        since = self._node.driver.now - REFUTATION_INTERVALS * engine.context.settings.probe_interval_s
        for id, history in self._histories.items():
            if history.refutations and history.refutations[-1] >= since:
                times = engine.context.times.find(id)
                was_paused = times is not None and times.resumed_at >= since
                is_repeated = len(history.refutations) == REFUTATIONS_MIN and history.refutations[0] >= since
                if (is_repeated and not was_paused) or not engine.gossip.proofs.is_proven(id, history.last.address):
                    yield format_ulid(id)
