"""The conditions under which each owner's changes travel, now and in the past.

The oracle does not know which members relay a change. It therefore counts a fault on any member or link that the
owner's datagrams can reach as a fault on the path.
"""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import combinations
from math import inf

from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member, Truth

Pair = frozenset[Member]


@dataclass(frozen=True, slots=True)
class Conditions:
    """A group of running members that chains of UDP links connect, and what is wrong with it."""

    members: frozenset[Member] = frozenset()
    unsettled: frozenset[Member] = frozenset()
    """The members that are gone or stalled but still listed as live, or that are here but not listed by everyone."""
    cut: frozenset[Pair] = frozenset()
    """The links that carry no datagrams."""
    narrow: frozenset[Pair] = frozenset()
    """The links that drop large datagrams."""
    delays_s: Mapping[Pair, float] = field(default_factory=dict)
    """The one-way delay that each slow link adds."""
    loss: float = 0.0

    def has_short_path(self, one: Member, other: Member) -> bool:
        """Return whether datagrams get from one member to another directly, or through a single third member."""
        if not {one, other} <= self.members:
            return False
        if Pair((one, other)) not in self.cut:
            return True
        thirds = self.members - {one, other}
        return any(self.cut.isdisjoint((Pair((one, third)), Pair((third, other)))) for third in thirds)

    def unavoidable_delay_s(self, one: Member, other: Member) -> float:
        """Return the greatest delay that a slow link may add between two members.

        A third host whose links are all slow does not count, because changes must go around it.
        """
        avoidable = set(filter(self._is_slow_host, self.members - {one, other}))
        return max((delay_s for pair, delay_s in self.delays_s.items() if pair.isdisjoint(avoidable)), default=0.0)

    def _is_slow_host(self, member: Member) -> bool:
        return all(Pair((member, other)) in self.delays_s for other in self.members - {member})


@dataclass(slots=True)
class _Period:
    conditions: Conditions
    began_at: float


class ConditionsLog:
    """Records every change of the conditions. Call `record` whenever the truth or a view has changed."""

    def __init__(self, truth: Truth, nodes: Mapping[Member, Observer]) -> None:
        self._truth = truth
        self._nodes = nodes
        self._periods: defaultdict[Member, list[_Period]] = defaultdict(lambda: [_Period(Conditions(), -inf)])

    def record(self) -> None:
        """Start a new period for each member whose conditions have changed."""
        truth = self._truth
        by_member: dict[Member, Conditions] = {}
        for member in truth.running:
            if member not in by_member:
                group = truth.find_udp_group(member)
                by_member |= dict.fromkeys(group, self._assess(group))
        for member in truth.members:
            conditions = by_member.get(member, Conditions())
            periods = self._periods[member]
            if periods[-1].conditions != conditions:
                periods.append(_Period(conditions, truth.now))

    def since(self, owner: Member, at: float) -> list[Conditions]:
        """Return the conditions that an owner has had from a time until now, newest first."""
        found = []
        for period in reversed(self._periods[owner]):
            found.append(period.conditions)
            if period.began_at <= at:
                break
        return found

    def _assess(self, group: frozenset[Member]) -> Conditions:
        links = self._truth.links
        unsettled: set[Member] = set()
        for member in group:
            listed = {member, *self._nodes[member].run.live_since}
            unsettled |= listed ^ group
        names = {Pair((one, other)): (one.name, other.name) for one, other in combinations(group, 2)}
        delays_s = {pair: links.delay_s(*ends) for pair, ends in names.items()}
        return Conditions(
            members=group,
            unsettled=frozenset(unsettled),
            cut=frozenset(pair for pair in names if not self._truth.has_udp(*pair)),
            narrow=frozenset(pair for pair, ends in names.items() if links.datagram_size_max(*ends) < inf),
            delays_s={pair: delay_s for pair, delay_s in delays_s.items() if delay_s},
            loss=links.loss,
        )
