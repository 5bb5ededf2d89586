"""What really runs, and what each node could know about it.

The oracle needs two bounds on a node's knowledge, and computes both from the operations, the links and the node's own
earlier responses:

* The most that it *may* claim. A verdict on a member is possible if that member announced its stop, its port refused,
  it was forced to leave, or it was silent for a suspicion timeout while another member responded or no other remained.
  After a start, the silence counts only for a majority. Verdicts spread to every connected node.
* The least that it *must* know: see `Truth.can_know`.

Between the bounds, both an error and a correct response pass.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import combinations

from shoal.node.cluster.seeds import RETRY_LONGEST_S
from shoal.protocol.swim.detector.suspicion import host_timeout_s
from shoal.protocol.swim.settings import Settings
from shoal.simulations.operations.history import SETTLE_INTERVALS
from shoal.simulations.operations.links import TRANSPORTS, Links, Transport
from shoal.simulations.operations.machine import own_service
from shoal.simulations.operations.view import View

SPREAD_INTERVALS = 5
"""Probe intervals by which a member's services may lag behind the news that it is alive."""
SEED_RETRY_S = 2 * RETRY_LONGEST_S
"""Includes the timeouts of the seeds that are down."""
DURABLE_S = 2.0
"""A crash may lose what the node learned within this time."""
VERDICT_DURABLE_S = 5.0
"""The same for the failure of a member."""


class State(Enum):
    """A member's process. An exited one has a host that refuses connections."""

    RUNNING = auto()
    PAUSED = auto()
    EXITED = auto()
    OFF = auto()


@dataclass(eq=False, slots=True)
class Run:
    """What holds for one process of a member."""

    started_at: float = 0.0
    seeds: frozenset[str] = frozenset()
    was_complete: bool = False
    could_sync: bool = False
    """Whether TCP has connected it to a running node."""
    met: set["Member"] = field(default_factory=set)
    """Members whose record can have reached this process, so that it may be probing them."""
    listed: set["Member"] = field(default_factory=set)
    """Members that this process has listed as live. It can tell a newcomer of no others."""
    silent_since: dict["Member", float] = field(default_factory=dict)
    witnessed_at: float = -1.0
    """When another node could last respond."""
    live_since: dict["Member", float] = field(default_factory=dict)
    """Since when it has listed each live member."""
    companions: set["Member"] = field(default_factory=set)
    """Peers that have been running and fully connected ever since this node was last right about everything."""


@dataclass(eq=False, slots=True)
class Member:
    """One identity. A rebuilt machine is a new member with the same name."""

    name: str
    id: str = ""
    host: str = ""
    state: State = State.OFF
    run: Run = field(default_factory=Run)
    crash_count: int = 0
    has_joined: bool = False
    """Whether it has had a complete view, and has not left since."""
    heard_of: dict["Member", float] = field(default_factory=dict)
    """Since when it has known each member's service."""
    contacts: dict["Member", tuple[str, float]] = field(default_factory=dict)
    """The address at which it would dial each member, and since when."""
    verdicts: set["Member"] = field(default_factory=set)
    """The members on which it may have a confirmed verdict."""
    peers: set["Member"] = field(default_factory=set)
    """The members that it has no reason to think gone."""
    dismissed_at: dict["Member", float] = field(default_factory=dict)
    """When a complete view removed a member from `peers`."""
    told: set["Member"] = field(default_factory=set)
    """Members whose exit or force-leave must reach it, unless another operation interferes."""
    forced: set["Member"] = field(default_factory=set)
    """Members that it must no longer list as failed or missing."""

    @property
    def service(self) -> str:
        return own_service(self.name)

    @property
    def has_process(self) -> bool:
        return self.state in (State.RUNNING, State.PAUSED)


class Truth:
    """All members, past and present. Call `advance` before and after each change, and before each observation."""

    def __init__(self, settings: Settings, links: Links) -> None:
        self.links = links
        self.members: list[Member] = []
        self.now = self.changed_at = 0.0
        self.settle_s = SETTLE_INTERVALS * settings.probe_interval_s
        self.spread_s = SPREAD_INTERVALS * settings.probe_interval_s
        self.alpha = settings.suspicion_alpha
        self.groups: list[list[Member]] = []
        """The running members, partitioned by whether any packets connect them, directly or not."""
        # The probe that fails may have been sent just before the fault.
        self._suspicion_s = host_timeout_s(settings) - settings.probe_interval_s

    @property
    def current(self) -> dict[str, Member]:
        """The latest member on each machine."""
        return {member.name: member for member in self.members}

    @property
    def running(self) -> list[Member]:
        return [member for member in self.members if member.state is State.RUNNING]

    @property
    def is_settled(self) -> bool:
        """Whether the time for recovering from the last operation is over."""
        return self.now - self.changed_at >= self.settle_s

    def group_of(self, member: Member) -> list[Member]:
        return next(group for group in self.groups if member in group)

    def is_meshed(self, group: Iterable[Member], transports: Iterable[Transport] = TRANSPORTS) -> bool:
        """Return whether all these transports work between every two members."""
        return all(self.links.passes(a.name, b.name, one) for a, b in combinations(group, 2) for one in transports)

    def _is_linked(self, one: Member, other: Member) -> bool:
        return any(self.links.passes(one.name, other.name, transport) for transport in TRANSPORTS)

    # --- operations -----------------------------------------------------------------------------

    def on_start(self, member: Member, seeds: list[Member]) -> None:
        """Record a new process. A newcomer must learn whatever every node that it can join through knows."""
        reachable = [seed for seed in seeds if seed.has_process]
        if not member.has_joined and reachable and all(seed.has_joined for seed in seeds):
            known = set.intersection(*({seed, *(seed.heard_of.keys() & seed.run.listed)} for seed in seeds))
            member.heard_of |= dict.fromkeys(known - {member}, self.now)
        member.state, member.run = State.RUNNING, Run(self.now, frozenset(seed.host for seed in seeds))

    def on_exit(self, member: Member, state: State, *, is_announced: bool) -> None:
        """Record the end of a process."""
        for other in self.members:
            if other.has_process and is_announced and self._is_linked(member, other):
                other.verdicts.add(member)
            if not other.has_joined and member.host in other.run.seeds:  # its seed's knowledge ends with the process
                other.heard_of = {one: at for one, at in other.heard_of.items() if one in other.run.listed}
            if other.state is State.PAUSED and member.has_process:  # its socket may hold the member's datagrams
                other.peers.add(member)
            if member in other.run.companions and (is_announced or state is State.EXITED):
                other.told.add(member)
        if member.has_process and not is_announced:
            member.crash_count += 1
            durable = self.now - DURABLE_S
            member.heard_of = {one: at for one, at in member.heard_of.items() if at <= durable}
            member.contacts = {one: known for one, known in member.contacts.items() if known[1] <= durable}
            member.peers |= {one for one, at in member.dismissed_at.items() if at >= self.now - VERDICT_DURABLE_S}
        member.state = state

    def on_leave(self, member: Member) -> None:
        """Record that a member and its cluster part with each other."""
        member.has_joined = False
        member.heard_of.clear()
        member.contacts.clear()
        for other in self.members:
            other.contacts.pop(member, None)
            other.run.live_since.pop(member, None)

    def on_force_leave(self, issuer: Member, member: Member) -> None:
        """Record a force-leave that the issuer has accepted."""
        issuer.verdicts.add(member)
        group = self.group_of(issuer)
        for other in group if self.is_cluster(group) else [issuer]:
            other.told.add(member)
            other.forced.add(member)
        for other in self.members:
            other.contacts.pop(member, None)

    def on_interference(self) -> None:
        """Record an operation that may keep news from arriving, or bring a member back."""
        for member in self.members:
            member.told.clear()
            member.forced.clear()

    # --- what a node may claim ------------------------------------------------------------------

    def advance(self, now: float) -> None:
        """Add the verdicts that have become possible."""
        self.now = now
        self.groups = _components(self.running, self._is_linked)
        for group in self.groups:
            met = set(group).union(*(member.run.met for member in group))
            for member in group:
                member.run.met = set(met)
                self._detect(member, group)
            verdicts = set().union(*(member.verdicts for member in group))
            for member in group:
                member.verdicts = set(verdicts)

    def _detect(self, observer: Member, group: list[Member]) -> None:
        run = observer.run
        run.companions = {one for one in run.companions if one in group and self.is_meshed((observer, one))}
        run.could_sync |= any(one is not observer and self.is_meshed((observer, one), ["tcp"]) for one in group)
        if len(group) > 1:
            run.witnessed_at = self.now
        remaining = {one for one in observer.peers if one in observer.heard_of} - observer.verdicts
        is_majority = len(group) > len(remaining.difference(group))
        for member in self.members:
            if member.state is State.EXITED and self.is_meshed((observer, member), ["tcp"]):
                observer.verdicts.add(member)
            is_audible = member in group and self._is_linked(observer, member)
            if is_audible and observer.contacts.get(member, (member.host,))[0] == member.host:
                since = run.silent_since.pop(member, self.now)
            else:
                since = run.silent_since.setdefault(member, self.now)
            is_witnessed = run.witnessed_at > since and (member in run.met or is_majority)
            if self.now - since >= self._suspicion_s and (is_witnessed or remaining <= {member}):
                observer.verdicts.add(member)

    # --- what a node must know ------------------------------------------------------------------

    def learn(self, observer: Member, view: View) -> None:
        """Record what a node has shown that it knows."""
        run, live, group = observer.run, view.live, self.group_of(observer)
        listed = [member for member in self.members if member.id in live and member is not observer]
        run.listed.update(listed)
        run.live_since = {member: run.live_since.get(member, self.now) for member in listed}
        for member, since in run.live_since.items():
            has_namesake = any(one is not member and one.name == member.name for one in listed)
            if (view.serves(member.service) and not has_namesake) or self.now - since > self.spread_s:
                observer.heard_of.setdefault(member, self.now)
            host = view.members[member.id].host
            if member in group and observer.contacts.get(member, ("",))[0] != host:
                observer.contacts[member] = (host, self.now)
        # Once a suspicion has ended in doubt, a witness comes too late.
        run.met -= {one for one in run.met if one.id in view.members and one.id in view.missing.keys() - live}
        if view.is_partial:
            # It may adopt the doubts of the nodes that it meets.
            observer.peers = observer.peers.union(listed, *(one.peers for one in group)) - {observer}
        else:
            observer.dismissed_at |= dict.fromkeys(observer.peers.difference(listed), self.now)
            observer.peers = set(listed)
            observer.has_joined = run.was_complete = True

    def on_agreement(self, group: list[Member]) -> None:
        """Record that a settled group is right about everything, so that its old verdicts excuse nothing more."""
        for member in group:
            member.verdicts.difference_update(group)
            member.run.companions = set(group) - {member}

    def is_cluster(self, group: list[Member]) -> bool:
        """Return whether a group can sync over every link, and its members have the addresses to find each other."""

        def dials(one: Member, other: Member) -> bool:
            # A node that has been running for a while retries its seeds only at the longest backoff.
            is_due = self.changed_at - one.run.started_at < self.spread_s or self.now - self.changed_at > SEED_RETRY_S
            host, since = one.contacts.get(other, ("", 0.0))
            is_joining = since > self.changed_at and self.now - since < self.spread_s  # through such a late retry
            return (is_due and other.host in one.run.seeds) or (host == other.host and not is_joining)

        return self.is_meshed(group, ["tcp"]) and len(_components(group, lambda a, b: dials(a, b) or dials(b, a))) == 1

    def can_know(self, group: list[Member]) -> bool:
        """Return whether a group has the evidence for a complete view.

        It does if one of its members can account for everyone who is absent or has had a witness all along, if it is a
        majority, or if it is a single node that has lost its only peer.
        """
        joined = [member for member in group if member.has_joined or not member.run.seeds]
        if not joined or not self.is_cluster(group) or self.awaits_seeds(group):
            return False
        absent = set().union(*(member.peers for member in group)).difference(group)
        # A newcomer misses nobody, but cannot account for members that it never met.
        is_explained = any(
            one.run.companions or absent <= one.told | (one.contacts.keys() - one.peers) for one in joined
        )
        return is_explained or len(joined) > len(absent) or len(group) == len(absent) == 1

    def awaits_seeds(self, group: list[Member]) -> bool:
        """Return whether this is a single node that was told to join, and has reached nobody."""
        run = group[0].run
        return len(group) == 1 and bool(run.seeds) and not (run.could_sync and run.was_complete)


def _components(members: list[Member], is_joined: Callable[[Member, Member], bool]) -> list[list[Member]]:
    groups: list[list[Member]] = []
    for member in members:
        touched = [group for group in groups if any(is_joined(member, other) for other in group)]
        groups = [group for group in groups if group not in touched]
        groups.append([*(other for group in touched for other in group), member])
    return groups
