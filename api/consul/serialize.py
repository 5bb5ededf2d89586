"""Build Consul's JSON for nodes, services and checks. Empty lists and objects are never written as null."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from ipaddress import IPv4Address, ip_address
from itertools import groupby
from operator import attrgetter
from typing import Final

from shoal.api.consul.answers import (
    ConsulCheck,
    ConsulCoordinate,
    ConsulHashedService,
    ConsulHealthEntry,
    ConsulInstance,
    ConsulNode,
    ConsulPlace,
    ConsulService,
    ConsulTaggedAddress,
)
from shoal.api.consul.catalog.content_hash import content_hash
from shoal.api.facade import Coordinate
from shoal.api.facade.catalog import CatalogNode, redact_checks
from shoal.api.facade.service_health import Instance
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service

FAMILY_CACHE_SIZE: Final = 4_096
"""Addresses whose family is cached: parsing one costs more than serializing a whole service."""


def service_shape(service: Service) -> ConsulService:
    """Serialize a service for the agent routes. Like Consul, omit an empty `TaggedAddresses` or `SocketPath`."""
    passing, warning = service.weights
    shape: ConsulService = {
        "ID": service.id,
        "Service": service.name,
        "Tags": service.tags,
        "Meta": dict(service.meta),
        "Port": service.port,
        "Address": service.address,
        "Weights": {"Passing": passing, "Warning": warning},
        "EnableTagOverride": service.enable_tag_override,
    }
    if addresses := _service_addresses(service):
        shape["TaggedAddresses"] = addresses
    if service.socket_path:
        shape["SocketPath"] = service.socket_path
    return shape


def hashed_service_shape(service: Service, datacenter: str) -> ConsulHashedService:
    """Serialize a service with its content hash, for /v1/agent/service/<id>."""
    shape = service_shape(service)
    return {**shape, "Datacenter": datacenter, "ContentHash": content_hash(shape)}


def indexed_service_shape(service: Indexed[Service]) -> ConsulService:
    """Serialize a service for /v1/catalog/node and /v1/health/service."""
    return service_shape(service.value) | {"CreateIndex": service.create_index, "ModifyIndex": service.modify_index}


def check_shape(listed: ListedCheck) -> ConsulCheck:
    """Serialize a check. The indexes are zero unless it comes from the catalog."""
    check = listed.check
    service = listed.service
    return {
        "Node": listed.node,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.status.value,
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": check.service_id,
        "ServiceName": listed.service_name,
        "ServiceTags": () if service is None else service.tags,
        "Type": check.type_name,
        "Definition": {} if check.external is None else check.external.values,
        "CreateIndex": listed.create_index,
        "ModifyIndex": listed.modify_index,
    }


def local_check_shape(listed: ListedCheck) -> ConsulCheck:
    """Serialize a check for /v1/agent/health, where Consul zeroes the type and the definition."""
    definition = {
        "Interval": "0s",
        "Timeout": "0s",
        "DeregisterCriticalServiceAfter": "0s",
        "HTTP": "",
        "Header": None,
        "Method": "",
        "Body": "",
        "TLSSkipVerify": False,
        "TCP": "",
    }
    return check_shape(listed) | {"Type": "", "Definition": definition}


def entry_shapes(instances: Iterable[Instance], is_redacted: bool) -> Iterator[ConsulHealthEntry]:
    """Serialize instances with their nodes and checks, for /v1/health/service. Each node is serialized only once."""
    for checks, neighbors in groupby(instances, attrgetter("node_checks")):
        shared = [check_shape(check) for check in redact_checks(checks.of_node, is_redacted)]
        node = None
        for instance in neighbors:
            node = node or node_shape(instance.node)
            own = redact_checks(checks.of_service(instance.service.value), is_redacted)
            yield {
                "Node": node,
                "Service": indexed_service_shape(instance.service),
                "Checks": [*shared, *map(check_shape, own)],
            }


def node_shape(node: CatalogNode) -> ConsulNode:
    """Serialize a node for the catalog and health routes."""
    return {
        "ID": node.id,
        "Node": node.name,
        "Address": node.address.host,
        "Datacenter": node.datacenter,
        "TaggedAddresses": _tagged_addresses(node),
        "Meta": node_meta(node),
        "CreateIndex": node.create_index,
        "ModifyIndex": node.modify_index,
    }


def instance_shape(node: CatalogNode, instance: Indexed[Service]) -> ConsulInstance:
    """Serialize a service together with its node, for /v1/catalog/service."""
    service = instance.value
    passing, warning = service.weights
    shape: ConsulInstance = {
        "ID": node.id,
        "Node": node.name,
        "Address": node.address.host,
        "Datacenter": node.datacenter,
        "TaggedAddresses": _tagged_addresses(node),
        "NodeMeta": node_meta(node),
        "ServiceKind": "",
        "ServiceID": service.id,
        "ServiceName": service.name,
        "ServiceTags": service.tags,
        "ServiceAddress": service.address,
        "ServiceWeights": {"Passing": passing, "Warning": warning},
        "ServiceMeta": dict(service.meta),
        "ServicePort": service.port,
        "ServiceEnableTagOverride": service.enable_tag_override,
        "CreateIndex": instance.create_index,
        "ModifyIndex": instance.modify_index,
    }
    if addresses := _service_addresses(service):
        shape["ServiceTaggedAddresses"] = addresses
    if service.socket_path:
        shape["ServiceSocketPath"] = service.socket_path
    return shape


def coordinate_shape(coordinate: Coordinate) -> ConsulCoordinate:
    """Serialize a network coordinate."""
    return {
        "Vec": coordinate.vec,
        "Error": coordinate.error,
        "Adjustment": coordinate.adjustment,
        "Height": coordinate.height,
    }


def node_coordinate_shape(node: CatalogNode, coordinate: Coordinate) -> ConsulPlace:
    """Serialize a node's coordinate for the coordinate routes."""
    return {"Node": node.name, "Segment": "", "Coord": coordinate_shape(coordinate)}


def _service_addresses(service: Service) -> dict[str, ConsulTaggedAddress]:
    """Return the registered tagged addresses, plus `lan_ipvN` and `wan_ipvN` if the service address is an IP."""
    family = _family(service.address)
    made = dict.fromkeys((f"lan_{family}", f"wan_{family}"), (service.address, service.port)) if family else {}
    addresses = made | {name: (address, port) for name, address, port in service.tagged_addresses}
    return {name: {"Address": address, "Port": port} for name, (address, port) in sorted(addresses.items())}


def node_meta(node: CatalogNode) -> dict[str, str]:
    """Return a node's metadata. Consul agents add their network segment, and Shoal has only the unnamed one."""
    return dict(node.meta) if node.is_external else {"consul-network-segment": "", **node.meta}


def _tagged_addresses(node: CatalogNode) -> dict[str, str]:
    if node.is_external:
        return dict(node.tagged_addresses)
    host = node.address.host
    family = _family(host)
    names = ("lan", f"lan_{family}", "wan", f"wan_{family}") if family else ("lan", "wan")
    return dict.fromkeys(names, host)


@lru_cache(FAMILY_CACHE_SIZE)
def _family(host: str) -> str:
    """Return `ipv4` or `ipv6`; empty for a host name or an address with a zone, which Go's ParseIP rejects."""
    try:
        ip = ip_address(host)
    except ValueError:
        return ""
    if isinstance(ip, IPv4Address):
        return "ipv4"
    if ip.scope_id is not None:
        return ""
    return "ipv4" if ip.ipv4_mapped is not None else "ipv6"
