"""Scrape targets: the addresses at which a monitoring system reaches the agents, or the instances of a service.

A loopback address means something different on every host, so it is a target only for a client on the same host. So
is the address of a dial-only member.

Prometheus sends its token to every agent that it discovers, so in a cluster with a CA, one without TLS is no target.
"""

from collections.abc import Iterable
from ipaddress import ip_address
from typing import NamedTuple

import msgspec

from shoal.api.facade.catalog import CatalogNode
from shoal.api.facade.facade import Facade
from shoal.api.facade.lookup import Lookup, as_registered, find
from shoal.api.facade.service_health import Instance, read_instances
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.address import format_host_port, is_loopback, pack_host
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.read_policy import Api, Result


class Target(NamedTuple):
    """An instance with its host:port."""

    address: str
    instance: Instance


class AgentTargets(msgspec.Struct, frozen=True):
    """The agents that a client can scrape, and the names of the members that it cannot, unless they are dial-only."""

    targets: list[Target]
    omitted: list[str]


def incomplete_reason(facade: Facade) -> str:
    """Say why this node may lack targets that it listed before. Return an empty string if it has them all.

    Isolation alone is no reason: the node keeps the members that it lost as failed.
    """
    completeness = facade.catalog.completeness
    has_all = completeness.missing() and all(map(facade.catalog.lists_as_failed, completeness.missing()))
    # Omitting a target says that it does not exist.
    result = Result.ORDINARY if has_all else Result.NOTHING
    return str(facade.absence) or completeness.decide(Api.NATIVE, result).error


def agent_targets(facade: Facade, client: str) -> Steps[AgentTargets]:
    """Return the agents that offer their metrics to a client's IP address, in name order, including failed ones."""
    catalog = facade.catalog
    offers = (
        (node, [one for one in services if one.value.id == METRICS_ID and not node.is_external])
        for node, services in catalog.instances(AGENT_SERVICE)
    )
    targets = yield from _locate(facade, (yield from read_instances(offers, lambda _: ())), client)
    listed = {target.instance.node.member_id for target in targets}
    expected = (node for node in catalog.nodes() if not node.is_external and node.address.is_dialable)
    omitted = yield from gather(expected, lambda node: node.member_id not in listed)
    # A scrape of a failed member would succeed if another one has taken over its address.
    in_use = {target.address for target in targets if not target.instance.node.is_failed}
    targets = yield from gather(targets, lambda one: not (one.instance.node.is_failed and one.address in in_use))
    return AgentTargets(targets, [node.name for node in omitted])


def service_targets(facade: Facade, name: str, tags: frozenset[str], client: str) -> Steps[list[Target]]:
    """Return the instances of a service that have all the tags, whatever their health."""
    lookup = Lookup(name, tags)
    selection = yield from find(facade, lookup)
    instances = yield from as_registered(lookup, selection.instances)
    return (yield from _locate(facade, instances, client))


def _locate(facade: Facade, instances: Iterable[Instance], client: str) -> Steps[list[Target]]:
    """Skip the instances that have no port, or a loopback or private address on another host than the client's.

    In a cluster with a CA, also skip the agents without TLS.
    """
    local = facade.members.local()
    needs_tls = facade.keys.cluster_has_ca

    def is_clients_host(node: CatalogNode) -> bool:
        if not is_loopback(client):
            packed = pack_host(client)
            return node.address.is_dialable and bool(packed) and packed == pack_host(node.address.host)
        if not (node.address.is_dialable and local.address.is_dialable):
            return node.member_id == local.id
        return node.address.host == local.address.host or all(map(is_loopback, (node.address.host, local.address.host)))

    targets = []
    for instance in instances:
        service = instance.service.value
        host = service.address.strip("[]")
        if not host or ((packed := pack_host(host)) and ip_address(packed).is_unspecified):
            host = instance.node.address.host
        is_local = is_loopback(host) or f".{host.lower()}".endswith((".localhost", ".localhost."))
        is_private = not instance.node.address.is_dialable and pack_host(host) == instance.node.address.packed_host()
        is_agent = (service.id, service.name) == (METRICS_ID, AGENT_SERVICE)
        exposes_token = needs_tls and is_agent and ("scheme", "https") not in service.meta
        if service.port and not exposes_token and (not (is_local or is_private) or is_clients_host(instance.node)):
            targets.append(Target(format_host_port(host, service.port), instance))
        yield
    return targets
