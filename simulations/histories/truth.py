"""What really happens: which processes run, which links work, and what was registered."""

from collections import defaultdict
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from itertools import permutations
from math import inf

from shoal.simulations.histories.bounds import DURABLE_S, RELINK, Timeouts
from shoal.simulations.histories.disk_fault import DiskFault
from shoal.simulations.histories.uplinks import Uplinks
from shoal.simulations.histories.view import Instance, View
from shoal.simulations.operations.links import Links, Transport
from shoal.simulations.operations.machine import (
    CHANGING_SERVICE,
    DEPLOYED_SERVICE,
    SERVICE_PORT,
    SHARED_SERVICE,
    own_service,
)


class State(Enum):
    """A member's process. An exited one has a host that is still up."""

    RUNNING = auto()
    PAUSED = auto()
    EXITED = auto()
    OFF = auto()


@dataclass(eq=False, slots=True)
class Member:
    """One identity. A rebuilt machine is a new member with the same name."""

    name: str
    host: str
    datacenter: str
    id: str = ""
    state: State = State.OFF
    has_sidecar: bool = False
    is_ephemeral: bool = False
    is_bystander: bool = False
    is_device: bool = False
    """Whether it is dial-only and behind NAT. The other members are servers."""
    started_at: float = 0.0
    seeds: frozenset[str] = frozenset()
    """The addresses that its latest process was told to join."""
    contacts: dict[Member, tuple[str, float]] = field(default_factory=dict)
    """The address at which it has listed each member, and since when."""
    has_reaped_servers: bool = False
    """Whether its process has listed other members that are no devices, and no longer lists any."""
    has_joined: bool = False
    """Whether it has joined or started a cluster, and has not left since."""
    has_left: bool = False
    """Whether its latest process ended with a leave."""
    announced_until: float = -inf
    """When it is due back, if its latest process announced a stop."""
    crash_count: int = 0
    disk_fault: DiskFault | None = None
    check: str | None = None
    """The status of the check of its `CHANGING_SERVICE`, or None while that is not registered."""
    check_changed_at: float = 0.0
    chatty_check_count: int = 0
    """How many checks with a changing output it has registered."""
    is_in_maintenance: bool = False
    may_seem_in_maintenance: bool = False
    """Whether it is in maintenance, or some node may not know yet that this has ended."""
    maintenance_changed_at: float = -inf
    tag: str = ""
    changed_at: float = 0.0
    """When it last started, or changed a service, a check or a tag."""
    instances: dict[str, dict[Instance, float]] = field(
        default_factory=lambda: {SHARED_SERVICE: {Instance(SHARED_SERVICE, SERVICE_PORT): 0.0}, DEPLOYED_SERVICE: {}}
    )
    """Its passing instances of each watched service, and when they were registered."""
    removed_at: dict[Instance, float] = field(default_factory=dict)
    """When each of its former instances was deregistered or replaced."""
    successors: dict[Instance, Instance] = field(default_factory=dict)
    """The instance that was registered to take over from each former one, before that was removed."""
    undeployed: set[Instance] = field(default_factory=set)
    """The instances from before the last time that it had none of `DEPLOYED_SERVICE`."""

    @property
    def service(self) -> str:
        return own_service(self.name)

    @property
    def has_initial_services(self) -> bool:
        """Whether it offers `SHARED_SERVICE` and its own `service`. They are registered and removed together."""
        return bool(self.instances[SHARED_SERVICE])

    @property
    def services(self) -> list[str]:
        """The names of the services that it has registered, whatever their health."""
        names = [SHARED_SERVICE, self.service] if self.has_initial_services else []
        if self.check is not None:
            names.append(CHANGING_SERVICE)
        if self.instances[DEPLOYED_SERVICE]:
            names.append(DEPLOYED_SERVICE)
        return names

    @property
    def usable_services(self) -> list[str]:
        """The names of the services of which it has a passing instance."""
        if self.is_in_maintenance:
            return []
        return [name for name in self.services if name != CHANGING_SERVICE or self.check == "passing"]

    @property
    def must_be_served(self) -> bool:
        """Whether a node that knows it has no reason to leave its initial services out of a lookup."""
        return self.has_initial_services and not self.may_seem_in_maintenance

    def denied_by(self, view: View) -> list[str]:
        """Return the front ends that say that its own service has no instance, although it offers one."""
        return view.denying(self.service) if self.must_be_served else []

    @property
    def has_process(self) -> bool:
        return self.state in (State.RUNNING, State.PAUSED)

    def stored_until(self, now: float) -> float:
        """Return the time up to which its disk must have what it has learned."""
        worked_until = now if self.disk_fault is None else self.disk_fault.began_at
        return worked_until - DURABLE_S

    def set_check(self, status: str | None, now: float) -> None:
        """Record the status of the check of its `CHANGING_SERVICE`."""
        self.check = status
        self.check_changed_at = now


@dataclass(frozen=True, slots=True)
class Paths:
    """The other running members, by how one node can communicate with them."""

    connected: set[Member]
    """By any chain of links. To this node, all others are dead."""
    reachable: set[Member]
    """Directly or through UDP relays, and at a known address. The rest of `connected` may get either status."""
    by_gossip: set[Member]
    """By a chain of UDP links."""
    by_sync: set[Member]
    """By a chain of TCP links, each of which has an end that knows the other's address."""
    by_seeds: set[Member]
    """The same if seeds count as known addresses."""


class Truth:
    """All members, past and present."""

    def __init__(self, timeouts: Timeouts, links: Links, catalog_limit: int | None = None) -> None:
        self.catalog_limit = catalog_limit
        self.clock_jumped_at = -inf
        """When a wall clock was last set."""
        self.timeouts = timeouts
        self.members: list[Member] = []
        self.now = 0.0
        self.stepped_at = 0.0
        """When the last operation ended."""
        self.paths: dict[Member, Paths] = {}
        """For each member that has a process."""
        self.links = links
        self.uplinks: defaultdict[Member, Uplinks[Member]] = defaultdict(partial(Uplinks, self.seconds(RELINK)))
        """For each device."""
        self._either: set[tuple[Member, Member]] = set()
        self._tcp: set[tuple[Member, Member]] = set()
        self._udp: set[tuple[Member, Member]] = set()

    @property
    def current(self) -> dict[str, Member]:
        """The latest member on each machine."""
        return {member.name: member for member in self.members}

    @property
    def running(self) -> list[Member]:
        return [member for member in self.members if member.state is State.RUNNING]

    @property
    def is_lossy(self) -> bool:
        return self.links.loss > 0

    def seconds(self, intervals: float) -> float:
        """Convert probe intervals."""
        return intervals * self.timeouts.interval_s

    def advance(self, now: float) -> None:
        """Set the time, and find the paths."""
        self.now = now
        self._advance_uplinks()
        pairs = list(permutations(self.members, 2))
        self._tcp = {pair for pair in pairs if self._has_path(*pair, "tcp")}
        self._udp = {pair for pair in pairs if self._has_path(*pair, "udp")}
        self._either = self._tcp | self._udp | {pair for pair in pairs if self._may_have_path(*pair)}
        self.paths = {member: self._find_paths(member) for member in self.members if member.has_process}

    def _advance_uplinks(self) -> None:
        servers = [member for member in self.running if not member.is_device]
        for device in (member for member in self.members if member.is_device):
            candidates = frozenset(server for server in servers if self._passes(device, server, "tcp"))
            uplinks = self.uplinks[device]
            uplinks.advance(self.now, candidates, is_running=device.state is State.RUNNING)
            if device.state in (State.OFF, State.PAUSED) or device.started_at == self.now:
                uplinks.cut()

    def _passes(self, one: Member, other: Member, transport: Transport) -> bool:
        return self.links.passes(one.name, other.name, transport)

    def _has_path(self, one: Member, other: Member, transport: Transport) -> bool:
        """Return whether a transport is sure to work between two members, in both directions."""
        if not (one.is_device or other.is_device):
            return self._passes(one, other, transport)
        return self._can_send(one, other, transport) and self._can_send(other, one, transport)

    def _can_send(self, sender: Member, receiver: Member, transport: Transport) -> bool:
        if not receiver.is_device:
            return self._passes(sender, receiver, transport)
        uplinks = self.uplinks[receiver]
        # Datagrams are lost while a device replaces its links. It stays reachable, since streams can wait for that.
        if transport == "udp" and not uplinks.has_link:
            return False
        is_own_gateway = sender.state is not State.RUNNING and self._passes(sender, receiver, "tcp")
        if is_own_gateway and not sender.is_device:  # its port answers the device, if at all
            return True
        return uplinks.has_gateway(lambda gateway: self._passes(sender, gateway, transport))

    def _may_have_path(self, one: Member, other: Member) -> bool:
        """Return whether anything can get from a device to another member, if it has chosen the right gateways."""
        if one.is_device and other.is_device:
            return any(
                self._may_have_path(sender, gateway)
                for sender, receiver in ((one, other), (other, one))
                for gateway in self.uplinks[receiver].candidates
            )
        has_device = one.is_device or other.is_device
        return has_device and (self._passes(one, other, "tcp") or self._passes(one, other, "udp"))

    def has_tcp(self, one: Member, other: Member) -> bool:
        return (one, other) in self._tcp

    def has_udp(self, one: Member, other: Member) -> bool:
        return (one, other) in self._udp

    def has_both(self, one: Member, other: Member) -> bool:
        return self.has_tcp(one, other) and self.has_udp(one, other)

    def has_either(self, one: Member, other: Member) -> bool:
        """Return whether any packets may pass. With a device, that does not mean that either transport must work."""
        return (one, other) in self._either

    def find_udp_group(self, member: Member) -> frozenset[Member]:
        """Return a member and the running ones to which a chain of UDP links leads, whether it knows them or not."""
        return frozenset({member, *_follow(member, self.running, self.has_udp)})

    def find_group(self, member: Member, members: Collection[Member]) -> set[Member]:
        """Return the other ones of some members to which any chain of links among them leads."""
        return _follow(member, members, self.has_either)

    def refuses(self, member: Member, node: Member) -> bool:
        """Return whether a member's port refuses a node's connections. For a device, its gateways do that."""
        is_refusing = self.uplinks[member].has_witnesses if member.is_device else not member.has_sidecar
        return member.state is State.EXITED and is_refusing and self.has_tcp(node, member)

    def accepts(self, member: Member, node: Member) -> bool:
        """Return whether a member's port accepts a node's connections, although no process responds."""
        if member.is_device:  # nobody can dial that port
            return False
        is_proxied = member.state is State.EXITED and member.has_sidecar
        return (is_proxied or member.state is State.PAUSED) and self.has_tcp(node, member)

    def _find_paths(self, node: Member) -> Paths:
        def can_talk(one: Member, other: Member) -> bool:
            return (self.has_tcp(one, other) or self.has_udp(one, other)) and _are_acquainted(one, other)

        def can_sync(one: Member, other: Member) -> bool:
            return self.has_tcp(one, other) and _are_acquainted(one, other)

        def can_join(one: Member, other: Member) -> bool:
            is_seed = one.host in other.seeds or other.host in one.seeds
            return can_sync(one, other) or (is_seed and self.has_tcp(one, other))

        running = self.running
        cluster = _follow(node, running, can_talk)
        by_gossip = _follow(node, cluster, self.has_udp)
        return Paths(
            connected=_follow(node, running, self.has_either),
            reachable=by_gossip | {member for member in cluster if self.has_tcp(node, member)},
            by_gossip=by_gossip,
            by_sync=_follow(node, running, can_sync),
            by_seeds=_follow(node, running, can_join),
        )


def _are_acquainted(one: Member, other: Member) -> bool:
    """Return whether either member has the other's present address, and can dial it."""
    pairs = [(a, b) for a, b in ((one, other), (other, one)) if not b.is_device]
    return any(b in a.contacts and a.contacts[b][0] == b.host for a, b in pairs)


def _follow(start: Member, members: Collection[Member], is_link: Callable[[Member, Member], bool]) -> set[Member]:
    """Return the other members to which a chain of links leads."""
    found = [start]
    for member in found:
        found.extend([other for other in members if other not in found and is_link(member, other)])
    return set(found[1:])
