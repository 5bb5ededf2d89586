"""What the operator has declared with `shoal expect`, and which of that each node must have or may have.

Suppose that an operator runs `shoal expect web --never` on a host that is cut off. The other hosts may page for `web`
or not, because the oracle cannot say when the write arrives. Once a host has been able to sync with one that has the
write, only silence is right. So every question here has a set of answers, and a rule applies only if it holds for all.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from math import inf
from typing import NamedTuple

from shoal.simulations.histories import bounds
from shoal.simulations.histories.alarms import ANY_DATACENTER, Service
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member, Truth

WILDCARD = "*"


class Where(StrEnum):
    """Where a service is expected. The values are those of the HTTP API."""

    DATACENTERS = "datacenters"
    ANYWHERE = "anywhere"
    NEVER = "never"


class Expectation(NamedTuple):
    """The setting for one name or prefix."""

    where: Where
    datacenters: tuple[str, ...] = ()


NEVER = Expectation(Where.NEVER)
ANYWHERE = Expectation(Where.ANYWHERE)

Settings = Mapping[str, Collection[Expectation | None]]
"""The values that each name or prefix may have. None stands for no expectation, as does a missing key."""


@dataclass(frozen=True, eq=False, slots=True)
class Declaration:
    """A write that a node has accepted."""

    pattern: str
    """A name, or a prefix that ends in `WILDCARD`."""
    expectation: Expectation | None
    """None if the write clears the expectation."""
    at: float
    replaces: frozenset[Declaration]


def matches(pattern: str, name: str) -> bool:
    """Return whether a name or prefix covers a service."""
    return name.startswith(pattern.removesuffix(WILDCARD)) if pattern.endswith(WILDCARD) else name == pattern


def resolve(settings: Settings, name: str) -> set[Expectation | None]:
    """Return what may apply to a service. Its own expectation overrides a prefix, which can only be `NEVER`."""
    own = set(settings.get(name, [None]))
    if None not in own:
        return own
    by_prefix = [values for pattern, values in settings.items() if pattern != name and matches(pattern, name)]
    if any(NEVER in values for values in by_prefix):
        own.add(NEVER)
    if any(None not in values for values in by_prefix):
        own.remove(None)
    return own


class Expectations:
    """All declarations, and the members that must have them. Any member may have any declaration."""

    def __init__(self, truth: Truth) -> None:
        self._truth = truth
        self._declarations: list[Declaration] = []
        self._held_since: defaultdict[Member, dict[Declaration, float]] = defaultdict(dict)

    # --- inputs ---------------------------------------------------------------------------------

    def on_write(
        self, member: Member, pattern: str, expectation: Expectation | None, *, has_wrong_clocks: bool
    ) -> None:
        """Record a write that a node has accepted."""
        now = self._truth.now
        # Unless the second writer knew of the first write, only correct clocks and some time can order the two.
        earlier = set(self._held_since[member])
        if not has_wrong_clocks:
            earlier.update(one for one in self._declarations if one.at + bounds.WRITE_S <= now)
        replaces = frozenset(one for one in earlier if one.pattern == pattern)
        declaration = Declaration(pattern, expectation, now, replaces)
        self._declarations.append(declaration)
        self._held_since[member][declaration] = now

    def on_data_loss(self, member: Member) -> None:
        """Record that a member has left or has gone back to an old disk, and so may lack any declaration."""
        self._held_since[member].clear()

    def deliver(self, node: Observer) -> None:
        """Give a running node the declarations of the members that it has had time to sync with."""
        now = self._truth.now
        held = self._held_since[node.member]
        for member, deadline in node.run.must_know.items():
            for declaration, since in self._held_since[member].items():
                if max(deadline.at, since + deadline.bound_s) < now:
                    held.setdefault(declaration, now)

    # --- queries --------------------------------------------------------------------------------

    def settings_at(self, member: Member, since: float = inf) -> Settings:
        """Return the values that a node may have had from `since` until now. By default, only the present counts."""
        held = [one for one, at in self._held_since[member].items() if at <= since]
        replaced = {earlier for one in held for earlier in one.replaces}
        settings: defaultdict[str, set[Expectation | None]] = defaultdict(set)
        for declaration in self._declarations:
            if declaration not in replaced:
                settings[declaration.pattern].add(declaration.expectation)
        for pattern in settings.keys() - {one.pattern for one in held}:
            settings[pattern].add(None)
        return dict(settings)

    def possible(self, member: Member, name: str, since: float) -> set[Expectation | None]:
        """Return what a node may have applied to a service from `since` until now."""
        return resolve(self.settings_at(member, since), name)

    def may_be_required(self, member: Member, name: str, since: float) -> set[Service]:
        """Return the places in which a node may have required a usable instance of a service."""
        possible = self.possible(member, name, since)
        datacenters = [datacenter for one in possible if one is not None for datacenter in one.datacenters]
        if ANYWHERE in possible:
            datacenters.append(ANY_DATACENTER)
        return {Service(name, datacenter) for datacenter in datacenters}

    def may_have_retired(self, members: Iterable[Member], name: str, lost_at: float) -> bool:
        """Return whether `--never` or `--clear` may have retired a loss, or kept these nodes from recording it."""
        clearings = [one for one in self._declarations if one.expectation is None and matches(one.pattern, name)]
        is_cleared = any(one.at >= lost_at for one in clearings)
        return is_cleared or any(NEVER in self.possible(member, name, lost_at) for member in members)
