"""Makes one owner's changes visible in the order in which it made them.

A deploy registers the new instance and then deregisters the old one. If the deletion overtook the registration, because
a datagram was lost or a sync sent it first, the service would be empty for a moment. A fact is therefore held back
until the owner's digest shows that everything before it has arrived (`protocol.swim.members.fact_digest`).
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

import trio

from shoal.protocol.swim.effects import FactDropped, FactMerged
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact

HOLD_INTERVALS = 15
"""Probe intervals after which facts are shown despite a gap. That is enough for a sync to time out, and for the owner
to be asked directly."""
HELD_MAX = 2_048
"""Facts per owner. Releasing more at once would stall the event loop."""


@dataclass(slots=True)
class _Gap:
    deadline: float
    """Infinite once the gap no longer holds facts back."""
    facts: dict[bytes, Fact] = field(default_factory=dict)


class OrderedFacts:
    """Sits between the engine and the catalog."""

    def __init__(self, membership: Membership, deliver: Callable[[FactMerged | FactDropped], None]) -> None:
        self._store = membership.facts
        self._hold_s = HOLD_INTERVALS * membership.settings.probe_interval_s
        self._deliver = deliver
        self._gaps: dict[MemberId, _Gap] = {}
        self._timer = trio.CancelScope()

    def handle_fact(self, effect: FactMerged | FactDropped) -> None:
        """Pass on an effect of the engine, now or when the gap before it has closed."""
        fact = effect.fact
        owner = effect.owner if isinstance(effect, FactMerged) else effect.fact.owner
        gap = self._gaps.get(owner)
        if fact is not None and isinstance(effect, FactMerged) and self._follows_gap(fact):
            self._hold(gap or self._open_gap(owner), fact)
            return
        if gap is None:
            self._deliver(effect)
            return
        if fact is not None and isinstance(effect, FactMerged):
            gap.facts[fact.key] = fact
        self._release(gap, [held for held in gap.facts.values() if not self._follows_gap(held)])
        if fact is None or isinstance(effect, FactDropped):
            self._deliver(effect)
        if not gap.facts:
            del self._gaps[owner]

    def _follows_gap(self, fact: Fact) -> bool:
        digest = self._store.digest(fact.owner)
        # A copy that was never verified is still being loaded, or belongs to an older release.
        can_tell = digest.verified_version > 0 and digest.signed is not None
        return can_tell and fact.version > digest.verified_version

    def _open_gap(self, owner: MemberId) -> _Gap:
        gap = self._gaps[owner] = _Gap(trio.current_time() + self._hold_s)
        self._timer.deadline = min(self._timer.deadline, gap.deadline)
        return gap

    def _hold(self, gap: _Gap, fact: Fact) -> None:
        gap.facts[fact.key] = fact
        if gap.deadline == inf or len(gap.facts) >= HELD_MAX:
            self._give_up(gap)

    def _give_up(self, gap: _Gap) -> None:
        gap.deadline = inf
        self._release(gap, list(gap.facts.values()))

    def _release(self, gap: _Gap, facts: list[Fact]) -> None:
        for fact in sorted(facts, key=lambda fact: fact.version):
            del gap.facts[fact.key]
            stored = self._store.get(fact.owner, fact.key)
            if stored is None:  # a watermark or a limit has removed it, but the catalog may have an older value
                self._deliver(FactDropped(fact))
            elif stored is fact:
                self._deliver(FactMerged(fact.owner, fact))

    async def run(self) -> None:
        """Give up on the gaps that do not close, until canceled."""
        while True:
            deadline = min((gap.deadline for gap in self._gaps.values()), default=inf)
            with trio.CancelScope(deadline=deadline) as self._timer:
                await trio.sleep_forever()
            for gap in list(self._gaps.values()):
                if gap.deadline <= trio.current_time():
                    self._give_up(gap)
