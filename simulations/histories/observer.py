"""What one node has been through, and has shown its users. The oracle's deadlines count from these times."""

from collections import Counter
from dataclasses import dataclass, field
from enum import Enum, auto
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Answers
from shoal.simulations.histories.truth import Member, Paths, State, Truth
from shoal.simulations.histories.view import LIVE, Answer, View
from shoal.simulations.operations.machine import DEPLOYED_SERVICE


@dataclass(slots=True)
class Outage:
    """A time in which a node cannot reach a member."""

    since: float
    timeout_s: float = inf
    """The shortest timeout that has applied."""
    may_be_silence: bool = False
    """False if the member's port refused connections throughout, or if the node was told why it went."""
    last_at: float = 0.0


@dataclass(slots=True)
class Deadline:
    """A time limit that holds while the conditions stay at least as good as they were when it was set."""

    bound_s: float
    at: float


class Reach(Enum):
    """Whether a node's clients can use a datacenter."""

    USABLE = auto()
    """Some of its members run, and the node has a working link to each."""
    UNUSABLE = auto()
    """Its hosts are off, or the node has no link of its own to any that is on."""
    UNCLEAR = auto()


@dataclass(eq=False, slots=True)
class Run:
    """What holds for one process of a node."""

    is_new: bool = False
    """Whether the node had never been in a cluster when this process started."""
    follows_leave: bool = False
    """Whether the previous process ended with a leave."""
    first_peer_at: float = -inf
    """When it found a peer, if it knew none at its start."""
    was_ready: bool = False
    complete_at: float = -inf
    """When its view was last complete."""
    partial_at: float = -inf
    """When it was last partial."""
    isolated_since: float = inf
    was_alone: bool = False
    """Whether it had no live peer, or no path to one, at the last sample."""
    may_have_given_up_at: float = -inf
    """When it was last alone with a grace period that may have been over."""
    listed: set[Member] = field(default_factory=set)
    """The members that it has ever listed."""
    was_live: set[Member] = field(default_factory=set)
    live_since: dict[Member, float] = field(default_factory=dict)
    served_process: dict[Member, float] = field(default_factory=dict)
    """The start time of the latest process of each member whose services it has certainly had."""
    gone_since: dict[Member, tuple[str, float]] = field(default_factory=dict)
    """The members that it lists as failed or left: which of the two, and since when."""
    kept_since: dict[tuple[Member, str, int], float] = field(default_factory=dict)
    """The same by status and incarnation. A newer incarnation shows that the member failed later than it seemed."""
    outages: dict[Member, Outage] = field(default_factory=dict)
    reachable_since: dict[Member, float] = field(default_factory=dict)
    must_know: dict[Member, Deadline] = field(default_factory=dict)
    """When it must have caught up with each member that it can sync with."""
    must_fail: dict[Member, Deadline] = field(default_factory=dict)
    """When it must have a verdict on each member to which it has no path."""
    reach: dict[str, tuple[Reach, float]] = field(default_factory=dict)
    """For each other datacenter, with the time since which that has been so."""
    up_to_date: set[Member] = field(default_factory=set)
    """The members that it has been right about, and from which gossip has flowed ever since."""
    told: set[Member] = field(default_factory=set)
    """The members whose stop or leave it must have heard of."""
    forced: set[Member] = field(default_factory=set)
    """The members whose force-leave must reach it, unless another operation interferes."""
    answers: dict[tuple[str, Member], Answers] = field(default_factory=dict)
    """By service and owner."""
    watched: dict[str, Answer] = field(default_factory=dict)
    """The latest answer that the watcher of each service got."""
    deployed: Answer | None = None
    """The latest answer for `DEPLOYED_SERVICE`, from the watcher or from a sample."""
    full_at: float = -inf
    """When the instances of its live members may last have exceeded the catalog's limit."""


class Observer:
    """One member as an observer of the others. Everything outside `run` survives a restart."""

    def __init__(self, member: Member, truth: Truth) -> None:
        self.member = member
        self.run = Run()
        self.view: View | None = None
        """The latest one, which may be that of an earlier process."""
        self.known: dict[Member, float] = {}
        """From when it has no excuse for lacking each member's services."""
        self.may_fail: set[Member] = set()
        """The members whose timeouts have passed, and that it has not seen alive since."""
        self.may_see_left: set[Member] = set()
        """The same for members that left, were forced to leave, or were replaced."""
        self.may_have_failed: set[Member] = set()
        """The members that have ever been in either set."""
        self.left_behind: set[Member] = set()
        """The members that were live when it left, until it has rejoined or stopped doubting."""
        self.left_in_doubt: set[Member] = set()
        """The same for other members that may have been running: former peers without a verdict, and doubted losses."""
        self.sought_since = inf
        """When it was first started after it left those members. Later restarts do not renew its doubt."""
        self.is_out = False
        """Whether it has left, and has had no live peer since."""
        self.reaped_at: dict[Member, float] = {}
        """Since when it has neither listed nor missed each former member."""
        self.saw_maintenance_at: dict[Member, float] = {}
        """When it first showed the present maintenance of each member."""
        self.company_at: float | None = None
        """When it last had a complete view and a live peer, or else when it was first sampled."""
        self.has_had_peer = False
        self.was_in_cluster = False
        self.failure_counts: Counter[str] = Counter()
        """How often a member of each name has stopped being live."""
        self._truth = truth

    @property
    def paths(self) -> Paths:
        return self._truth.paths[self.member]

    @property
    def others(self) -> list[Member]:
        return [member for member in self._truth.members if member is not self.member]

    def status_of(self, member: Member) -> str:
        """Return a member's status in the latest view."""
        listed = self.view.members.get(member.id) if self.view else None
        return listed.status if listed else "unlisted"

    @property
    def awaited(self) -> list[Member]:
        """The members on which it has no verdict: the live ones, and those that it only remembers."""
        missing = self.view.missing if self.view else {}
        remembered = [one for one in self.others if one.id in missing and one not in self.run.listed]
        return [*self.run.live_since, *remembered]

    def catalog_use(self) -> tuple[float, float]:
        """Return the least and the greatest share of the catalog's limit that its live members may need."""
        limit = self._truth.catalog_limit or inf
        counts = [len(member.instances[DEPLOYED_SERVICE]) for member in (self.member, *self.run.live_since)]
        return sum(counts) / limit, sum(map(bounds.entries_max, counts)) / limit

    # --- time passes ----------------------------------------------------------------------------

    def advance(self) -> None:
        """Start and stop the clocks for each member, according to the paths."""
        self.run.up_to_date &= self.paths.by_gossip
        for member in self.others:
            self._time_outage(member)
            self._set_deadline(self.run.must_know, member, self._recovery_s(member))
            self._set_deadline(self.run.must_fail, member, self._detection_s(member))
        for datacenter in {member.datacenter for member in self.others} - {self.member.datacenter}:
            reach = self._find_reach(datacenter)
            if self.run.reach.get(datacenter, (None,))[0] is not reach:
                self.run.reach[datacenter] = (reach, self._truth.now)

    def _find_reach(self, datacenter: str) -> Reach:
        truth = self._truth
        hosts = [one for one in truth.current.values() if one.datacenter == datacenter and one.state is not State.OFF]
        if self.member.state is State.PAUSED or truth.is_lossy:
            return Reach.UNCLEAR
        if not any(truth.has_either(self.member, one) for one in hosts):
            return Reach.UNUSABLE
        running = [one for one in hosts if one.state is State.RUNNING]
        has_all_links = all(truth.has_both(self.member, one) and one in self.run.live_since for one in running)
        return Reach.USABLE if running and has_all_links else Reach.UNCLEAR

    def _link_timeout_s(self, member: Member) -> float:
        """Return the link timeout if it is set and the member is in another datacenter, or else 0."""
        return self._truth.timeouts.link_timeout_s if member.datacenter != self.member.datacenter else 0

    def _neighbors_of(self, member: Member) -> list[Member]:
        """Return the connected members of a member's datacenter, which can tell its death from a broken link."""
        return [one for one in self.paths.connected if one is not member and one.datacenter == member.datacenter]

    def _can_reach(self, member: Member) -> bool:
        """A member that moved while the node was down is out of reach until the node learns its new address.

        So is a device that has reaped all servers, until it has dialed one again. `_recovery_s` limits that time.
        """
        if member.is_device and member.has_reaped_servers:
            return False
        known_host, _ = self.member.contacts.get(member, (member.host, 0.0))
        has_moved_unseen = known_host != member.host and member not in self.run.was_live
        return member in self.paths.reachable and not has_moved_unseen

    def _time_outage(self, member: Member) -> None:
        truth, run = self._truth, self.run
        if self._can_reach(member):
            run.reachable_since.setdefault(member, truth.now)
            # A member that returns only for a moment may not get to refute the suspicion.
            if member in run.outages and truth.now - run.outages[member].last_at > truth.seconds(bounds.SPREAD):
                del run.outages[member]
            return
        run.reachable_since.pop(member, None)
        outage = run.outages.setdefault(member, Outage(truth.now))
        outage.last_at = truth.now
        is_refused = truth.refuses(member, self.member)
        outage.may_be_silence |= not is_refused and member not in run.told
        if is_refused:
            timeout_s = truth.timeouts.restart_grace_s
        elif truth.accepts(member, self.member):
            timeout_s = truth.timeouts.longest_s
        else:
            timeout_s = truth.timeouts.host_timeout_s
        if not is_refused and not truth.accepts(member, self.member) and not self._neighbors_of(member):
            timeout_s = max(timeout_s, self._link_timeout_s(member) - truth.seconds(bounds.LINK_RECOVERY))
        if member.is_device and member.state is State.EXITED:  # its gateways may have seen it exit
            timeout_s = min(timeout_s, truth.timeouts.restart_grace_s)
        outage.timeout_s = min(outage.timeout_s, timeout_s)

    def _recovery_s(self, member: Member) -> float | None:
        truth, paths = self._truth, self.paths
        is_direct = truth.has_both(self.member, member)
        if self.member.state is State.PAUSED or member not in paths.by_seeds:
            return None
        if not is_direct and member not in paths.reachable:
            return None
        bound_s = truth.seconds(bounds.RECOVERY if is_direct else bounds.SLOW_RECOVERY)
        return bound_s if member in paths.by_sync else bound_s + bounds.SEED_RETRY_S

    def _detection_s(self, member: Member) -> float | None:
        truth, paths = self._truth, self.paths
        if self.member.state is State.PAUSED or member in paths.connected:
            return None
        link_s = self._link_timeout_s(member)
        if self._must_detect_promptly(member):
            has_witness = any(map(self._is_working_peer, self._neighbors_of(member)))
            timeout_s = truth.timeouts.host_timeout_s + (0 if has_witness else link_s)
            return timeout_s + truth.seconds(bounds.PROMPT_DETECTION)
        # A member that the node only remembers needs no probe to become a suspect.
        is_slow = member in self.run.listed and not paths.by_gossip
        detection_s = truth.seconds(bounds.SLOW_DETECTION if is_slow else bounds.DETECTION)
        return truth.timeouts.longest_s + link_s + detection_s

    def _must_detect_promptly(self, member: Member) -> bool:
        """Return whether the promise of a link timeout applies: a host is silent, and the node's own network works."""
        truth = self._truth
        if not truth.timeouts.link_timeout_s or truth.is_lossy or member not in self.run.was_live:
            return False
        is_silent = member.state is State.OFF or not truth.has_either(self.member, member)
        return is_silent and any(map(self._is_working_peer, self.paths.connected))

    def _is_working_peer(self, member: Member) -> bool:
        return member in self.run.live_since and self._truth.has_both(self.member, member)

    def _set_deadline(self, deadlines: dict[Member, Deadline], member: Member, bound_s: float | None) -> None:
        before = deadlines.pop(member, None)
        if bound_s is None:
            return
        at = self._truth.now + bound_s
        if before is not None and bound_s <= before.bound_s:
            at = min(at, before.at)
        deadlines[member] = Deadline(bound_s, at)

    def allow_verdicts(self, peers: list[Observer]) -> None:
        """Allow a verdict on each member whose timeout has passed, counted from any connected node's accusation."""
        truth, run = self._truth, self.run
        for member in self.others:
            # A peer that has reaped the member has had a verdict on it too.
            informed = [peer for peer in peers if member in peer.run.listed or member in peer.known]
            is_unreachable = not self._can_reach(member)
            if is_unreachable or member not in run.live_since:
                if any(member in peer.may_fail for peer in informed):
                    self.may_fail.add(member)
                if any(member in peer.may_see_left for peer in peers):
                    self.may_see_left.add(member)
            if is_unreachable:
                outage = run.outages[member]
                accused_at = [peer.run.outages[member].since for peer in informed if member in peer.run.outages]
                outage.since = min([outage.since, *accused_at])
                if truth.now - outage.since >= outage.timeout_s - truth.seconds(bounds.EARLY):
                    self.may_fail.add(member)
        self.may_have_failed |= self.may_fail | self.may_see_left

    # --- the node responds ----------------------------------------------------------------------

    def record(self, view: View, peers: list[Observer]) -> None:
        """Record what the node shows. `peers` are the nodes that are connected to it."""
        now, run = self._truth.now, self.run
        self.view = view
        statuses = {member: self.status_of(member) for member in self.others if member.id in view.members}
        live = [member for member, status in statuses.items() if status in LIVE]
        is_joining = bool(live) and not run.was_live and run.complete_at < 0
        if is_joining:
            self._learn_from([peer for peer in peers if peer.member in live])
        self.failure_counts.update(member.name for member in run.live_since if member not in live)
        run.listed.update(statuses)
        servers = {member for member in run.listed if not member.is_device}
        self.member.has_reaped_servers = bool(servers) and servers.isdisjoint(statuses)
        run.was_live.update(live)
        run.live_since = {member: run.live_since.get(member, now) for member in live}
        gone_before, run.gone_since = run.gone_since, {}
        for member, status in statuses.items():
            if status in LIVE:
                if member in gone_before and self.is_new_process(member):  # it boots like a host that joins
                    self.known.pop(member, None)
                self._record_live(member, view)
            else:
                earlier_status, since = gone_before.get(member, (status, now))
                run.gone_since[member] = (status, since if status == earlier_status else now)
        kept = [(member, statuses[member], view.members[member.id].incarnation) for member in run.gone_since]
        run.kept_since = {key: run.kept_since.get(key, now) for key in kept}
        for member in self.may_fail | self.may_see_left:
            is_reaped = member not in statuses and member.id not in view.missing
            if is_reaped or statuses.get(member) == "left":
                self.known.pop(member, None)
            if is_reaped and member in run.listed:
                self.reaped_at.setdefault(member, now)
        for member in statuses:
            self.reaped_at.pop(member, None)
        if live or run.complete_at > 0:
            self.left_behind = set()
            self.left_in_doubt = set()
        self.sought_since = min(self.sought_since, self.member.started_at) if self.left_behind else inf
        self.is_out &= not live
        if self.catalog_use()[1] > 1:
            run.full_at = now
        if live or not view.is_partial:
            self.member.has_joined = self.was_in_cluster = True
        if live and not self.has_had_peer:
            self.has_had_peer = True
            run.first_peer_at = now

    def is_new_process(self, member: Member) -> bool:
        """Return whether a member has been started since this node last served its services."""
        return member.started_at > self.run.served_process.get(member, -inf)

    def _learn_from(self, peers: list[Observer]) -> None:
        """A node that joins finds the members that all its peers know well, whichever of them it syncs with."""
        now = self._truth.now
        for member in self.others if peers else ():
            informants = [peer for peer in peers if peer.member is not member]
            is_common = all(member in peer.run.live_since and peer.known.get(member, inf) < now for peer in informants)
            if informants and is_common:
                self.known.setdefault(member, now)

    def _record_live(self, member: Member, view: View) -> None:
        truth, run = self._truth, self.run
        self.known.setdefault(member, truth.now + truth.seconds(bounds.SPREAD))
        has_namesake = any(other is not member and other.name == member.name for other in run.live_since)
        if view.serves(member.service) and not has_namesake:
            self.known[member] = min(self.known[member], truth.now)
            has_spread = truth.now >= member.started_at + truth.seconds(bounds.SPREAD)
            if member not in run.served_process or (has_spread and member not in run.outages):
                run.served_process[member] = member.started_at
        host = view.members[member.id].host
        if member in self.paths.connected and self.member.contacts.get(member, ("",))[0] != host:
            self.member.contacts[member] = (host, truth.now)
        is_back_for_good = member not in run.outages and truth.now - run.live_since[member] > bounds.DURABLE_S
        if is_back_for_good:
            self.may_fail.discard(member)
            self.may_see_left.discard(member)

    # --- the node ends --------------------------------------------------------------------------

    def on_crash(self) -> None:
        """Forget what may not have reached the disk."""
        durable_at = self.member.stored_until(self._truth.now)
        contacts = self.member.contacts
        self.known = {member: at for member, at in self.known.items() if at <= durable_at}
        self.member.contacts = {member: contact for member, contact in contacts.items() if contact[1] <= durable_at}
        self.saw_maintenance_at = {member: at for member, at in self.saw_maintenance_at.items() if at <= durable_at}
        self.has_had_peer &= bool(self.member.contacts)

    def as_stored(self, member: Member) -> Observer:
        """Return what a copy of its disk would know. `member` is a copy of its member, and loses recent contacts."""
        stored = Observer(member, self._truth)
        stored.adopt(self)
        stored.on_crash()
        return stored

    def adopt(self, stored: Observer) -> None:
        """Go back to what an earlier copy of its disk knew. Any verdict that it could have had stays allowed."""
        self.view = None
        self.known = dict(stored.known)
        self.saw_maintenance_at.clear()
        self.may_fail |= stored.may_fail
        self.may_see_left |= stored.may_see_left
        self.left_behind = set(stored.left_behind)
        self.left_in_doubt = set(stored.left_in_doubt)
        self.sought_since = stored.sought_since
        self.is_out = stored.is_out
        self.reaped_at = dict(stored.reaped_at)
        self.company_at = stored.company_at
        self.has_had_peer = stored.has_had_peer
        self.was_in_cluster = stored.was_in_cluster

    def on_leave(self, doubted: set[Member]) -> None:
        """Forget the cluster."""
        self.is_out = True
        only_remembered = set(self.awaited).difference(self.run.live_since)
        self.left_in_doubt |= doubted | only_remembered
        self.left_behind |= self.run.live_since.keys()
        self.known.clear()
        self.saw_maintenance_at.clear()
        self.member.contacts.clear()
        self.member.has_joined = self.has_had_peer = False
        self.view = None
