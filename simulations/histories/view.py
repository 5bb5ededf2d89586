"""What one node tells its users at one moment. Simulated nodes and real agents are read by the same code."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from typing import Any, NamedTuple, Protocol

from shoal.simulations.histories.aliases import AliasLookup
from shoal.simulations.histories.entries import Entry
from shoal.simulations.operations.front_ends import DnsReply, HttpReply
from shoal.simulations.operations.machine import DEPLOYED_SERVICE

LIVE = ("alive", "suspect")
CONSUL_ALIVE = 1
TAG = "release"
"""The member tag that histories change."""

Lookup = frozenset[str] | None
"""The addresses of a service's passing instances. An empty set means "none", and None is an error or a wait."""


class Listed(NamedTuple):
    """An entry of the member list."""

    name: str
    status: str
    host: str
    tag: str
    incarnation: int


class Server(NamedTuple):
    """An entry of a load balancer's list."""

    name: str
    host: str

    def without_suffix(self) -> Server:
        """Return it under its configured name. A node adds a suffix to a name that several members have."""
        return self._replace(name=self.name.partition("~")[0])


class ServerList(NamedTuple):
    """The list that an event handler maintains, and how that handler is configured."""

    name: str
    servers: frozenset[Server]
    inherited: frozenset[Server]
    """The servers that an earlier process has added, and the current one has not."""
    tag: str | None
    """The value of `TAG` that the handler requires, or None if it takes every member."""
    is_script: bool
    has_small_queue: bool

    def accepts(self, member: Listed) -> bool:
        """Return whether a member has the tag that the handler requires."""
        return self.tag in (None, member.tag)


class Instance(NamedTuple):
    """One version of an instance."""

    id: str
    port: int


class Route(NamedTuple):
    """A healthy instance in a list of services. `machine` is an address, or a name if the list has no addresses."""

    service: str
    machine: str


Routes = frozenset[Route] | None
"""What a load balancer learns from a list. None is an error or a wait."""


class Answer(NamedTuple):
    """A service's passing instances, and what the node said about its members at that moment. Keys are member IDs."""

    service: str
    instances: Mapping[str, frozenset[Instance]]
    statuses: Mapping[str, str]
    is_partial: bool
    is_withheld: bool = False
    """Whether the lookup has failed, and the instances are those that a watcher keeps (`watchers`)."""

    def of(self, id: str) -> frozenset[Instance]:
        """Return the instances on one member."""
        return self.instances.get(id, frozenset())


class DatacenterLookups(NamedTuple):
    """One service in a cluster with several datacenters. Lookups are keyed by front end."""

    local: dict[str, Lookup]
    """For a request that names no datacenter."""
    named: dict[str, dict[str, Lookup]]
    """By the datacenter that the request names."""
    failover: dict[str, Lookup]
    """For `NAME.query.consul` and /v1/query/NAME/execute."""
    source: tuple[str, int] | None
    """`Datacenter` and `Failovers` in the response of that route. None if it has failed, and was allowed to."""

    def map_lookups(self, change: Callable[[dict[str, Lookup]], dict[str, Lookup]]) -> DatacenterLookups:
        """As in `View`."""
        named = {datacenter: change(found) for datacenter, found in self.named.items()}
        return self._replace(local=change(self.local), named=named, failover=change(self.failover))


@dataclass(frozen=True, slots=True)
class View:
    """The responses of all front ends. Members are keyed by ID."""

    id: str
    members: Mapping[str, Listed]
    is_partial: bool
    is_isolated: bool
    missing: Mapping[str, str]
    is_ready: bool
    lookups: dict[str, dict[str, Lookup]]
    """By service, and then by front end. They cover all datacenters."""
    live_hosts: dict[str, list[str]]
    """The sorted addresses of the live members, by front end."""
    doubts: dict[str, bool]
    """Whether each front end marks the view as incomplete."""
    ring_size: int
    readiness: str = ""
    """The body of /readyz."""
    statuses: dict[str, list[str]] = field(default_factory=dict)
    """The sorted members as `address=status`, by each front end that should list exactly what the native API does."""
    answers: Mapping[str, Answer] = field(default_factory=dict)
    """By watched service. An error counts as a partial answer without instances."""
    deployed: Mapping[str, frozenset[Instance] | None] = field(default_factory=dict)
    """The passing instances of `DEPLOYED_SERVICE`, by front end."""
    by_datacenter: Mapping[str, DatacenterLookups] = field(default_factory=dict)
    """By service, if the cluster has several datacenters."""
    external: DatacenterLookups | None = None
    """For `EXTERNAL_SERVICE`, if the history has external nodes."""
    entries: Mapping[Entry, dict[str, Lookup]] = field(default_factory=dict)
    """The external entries that the history writes, by front end."""
    lists: Mapping[str, Routes] = field(default_factory=dict)
    """By the path of the list, if the history has load balancers."""
    alias: AliasLookup | None = None
    """Set if the history registers the instance of `aliases`."""
    is_shrinking: bool = False
    """Whether a lookup fails so that its clients keep their backends. `watchers` sets it."""
    server_lists: tuple[ServerList, ...] = field(default=(), compare=False)
    """Empty if the site runs no handlers, or while they are held up."""

    @property
    def live(self) -> set[str]:
        """The IDs of the members that are alive or suspect."""
        return {id for id, member in self.members.items() if member.status in LIVE}

    def serves(self, service: str) -> bool:
        """Return whether every front end has an instance of a service."""
        return all(self.lookups[service].values())

    def map_lookups(self, change: Callable[[dict[str, Lookup]], dict[str, Lookup]]) -> View:
        """Return a view in which each group of results, keyed by front end, has been passed through a function."""
        return replace(
            self,
            lookups={service: change(found) for service, found in self.lookups.items()},
            by_datacenter={service: found.map_lookups(change) for service, found in self.by_datacenter.items()},
            external=None if self.external is None else self.external.map_lookups(change),
            entries={entry: change(found) for entry, found in self.entries.items()},
        )

    def denying(self, service: str) -> list[str]:
        """Return the front ends that say that a service has no instance."""
        return [front_end for front_end, found in self.lookups[service].items() if found == frozenset()]


class Reader(Protocol):
    """A client of one node. It may return `WOULD_WAIT` instead of waiting for a sync."""

    async def http(self, target: str) -> HttpReply: ...
    async def consul(self, target: str) -> HttpReply: ...
    async def dig(self, name: str) -> DnsReply: ...


WOULD_WAIT = HttpReply(HTTPStatus.GATEWAY_TIMEOUT, {}, b"")


def host_of(address: str) -> str:
    """Remove the port from an IPv4 address."""
    return address.partition(":")[0]


def listed_members(native: Any) -> dict[str, Listed]:
    """Return the members in a response of the native API, by ID."""
    return {
        one["id"]: Listed(
            one["name"], one["status"], host_of(one["address"]), one["tags"].get(TAG, ""), one["incarnation"]
        )
        for one in native["members"]
    }


async def read_view(reader: Reader, lookups: dict[str, dict[str, Lookup]]) -> View:
    """Ask every HTTP dialect for the members, and add the results of `look_up`."""
    native = (await reader.http("/v1/cluster/members")).json()
    members = listed_members(native)
    consul, nomad = await reader.consul("/v1/agent/members"), await reader.http("/v1/agent/members")
    readiness = await reader.http("/readyz")
    return View(
        id=native["local_id"],
        members=members,
        is_partial=native.get("partial", False),
        is_isolated=native.get("isolated", False),
        missing=native.get("missing", {}),
        is_ready=readiness.status == HTTPStatus.OK,
        readiness=readiness.body.decode(),
        lookups=lookups,
        live_hosts={
            "native": sorted(member.host for member in members.values() if member.status in LIVE),
            "Consul": sorted(one["Addr"] for one in consul.json() if one["Status"] == CONSUL_ALIVE),
            "Nomad": sorted(one["Addr"] for one in nomad.json()["Members"] if one["Status"] == "alive"),
        },
        doubts={
            "native": native.get("partial", False),
            "Consul": consul.headers.get("x-consul-knownleader") == "false",
            "Nomad": nomad.headers.get("x-nomad-knownleader") == "false",
        },
        ring_size=(await reader.http("/v1/cluster/owner?key=k")).json().get("member_count", 0),
    )


async def look_up(reader: Reader, service: str) -> dict[str, Lookup]:
    """Ask DNS and every HTTP dialect for a service."""
    resolved = await ask_dns(reader, f"{service}.service.consul")
    native = body_of(await reader.http(f"/v1/cluster/services/{service}?passing"))
    consul = body_of(await reader.consul(f"/v1/health/service/{service}?passing"))
    nomad = body_of(await reader.http(f"/v1/service/{service}"))
    return {
        "DNS": resolved,
        "native": None if native is None else frozenset(one["address"] for one in native["instances"]),
        "Consul": addresses_of(consul),
        "Nomad": None if nomad is None else frozenset(one["Address"] for one in nomad),
    }


async def list_deployed(reader: Reader) -> frozenset[Instance] | None:
    """Ask Consul's dialect for the passing instances of `DEPLOYED_SERVICE`."""
    return instances_of(body_of(await reader.consul(f"/v1/health/service/{DEPLOYED_SERVICE}?passing")))


async def ask_dns(reader: Reader, name: str) -> Lookup:
    """Resolve a name."""
    rcode, records = await reader.dig(name)
    return None if rcode == "SERVFAIL" else frozenset(records)


def show_lookup(found: Iterable[str] | None) -> str:
    """Describe the result of a lookup."""
    return "an error" if found is None else ", ".join(sorted(found)) or "no instance"


def addresses_of(found: Any) -> Lookup:
    """Return the addresses in Consul's health entries, or None for an error."""
    return None if found is None else frozenset(one["Node"]["Address"] for one in found)


def instances_of(found: Any) -> frozenset[Instance] | None:
    """Return the instances in Consul's health entries, or None for an error."""
    return None if found is None else frozenset(Instance(one["Service"]["ID"], one["Service"]["Port"]) for one in found)


def body_of(reply: HttpReply) -> Any:
    """Decode a response, or return None for a server error."""
    return None if reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR else reply.json()
