"""Consul's JSON of nodes, services and checks. Empty lists and objects are written as such, never as null."""

from functools import lru_cache
from ipaddress import IPv4Address, ip_address
from typing import Any, Final

from shoal.api.consul.catalog.content_hash import content_hash
from shoal.api.facade.catalog import CatalogNode, Coordinate
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service

FAMILIES_REMEMBERED_MAX: Final = 4_096
"""Addresses whose family is cached: parsing one costs more than serializing a whole service."""


def service_shape(service: Service) -> dict[str, Any]:
    """Return a service as its own agent lists it; with tagged addresses only where it has some, as Consul does."""
    passing, warning = service.weights
    shape = {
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
    return shape


def hashed_service_shape(service: Service, datacenter: str) -> dict[str, Any]:
    """Return one service as its own agent shows it alone: with a hash that changes when anything else does."""
    shape = service_shape(service)
    return shape | {"Datacenter": datacenter, "ContentHash": content_hash(shape)}


def indexed_service_shape(service: Indexed[Service]) -> dict[str, Any]:
    """Return a service as catalog/node and health/service have it."""
    return service_shape(service.value) | _indexes(service)


def agent_check_shape(listed: ListedCheck) -> dict[str, Any]:
    """Return a check as its own agent lists it: without indexes, which only the catalog has."""
    check, service = listed.check, listed.service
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
        "CreateIndex": 0,
        "ModifyIndex": 0,
    }


def local_check_shape(listed: ListedCheck) -> dict[str, Any]:
    """Return a check as agent/health/service has it: without its type, and with a definition of zeros."""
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
    return agent_check_shape(listed) | {"Type": "", "Definition": definition}


def check_shape(listed: ListedCheck) -> dict[str, Any]:
    """Return a check as the health routes have it."""
    return agent_check_shape(listed) | _indexes(listed)


def node_shape(node: CatalogNode) -> dict[str, Any]:
    """Return a node."""
    return {
        "ID": node.id,
        "Node": node.name,
        "Address": node.address.host,
        "Datacenter": node.datacenter,
        "TaggedAddresses": _tagged_addresses(node),
        "Meta": node_meta(node),
        **_indexes(node),
    }


def instance_shape(node: CatalogNode, instance: Indexed[Service]) -> dict[str, Any]:
    """Return a service with its node, as catalog/service has it."""
    service = instance.value
    passing, warning = service.weights
    shape = {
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
        **_indexes(instance),
    }
    if addresses := _service_addresses(service):
        shape["ServiceTaggedAddresses"] = addresses
    return shape


def coordinate_shape(coordinate: Coordinate | None) -> dict[str, Any] | None:
    """Return a coordinate; null where none is known."""
    if coordinate is None:
        return None
    vector, error, adjustment, height = coordinate
    return {"Vec": vector, "Error": error, "Adjustment": adjustment, "Height": height}


def place_shape(node: CatalogNode, coordinate: Coordinate) -> dict[str, Any]:
    """Return a node's coordinate as the coordinate routes have it; there is one segment, without a name."""
    return {"Node": node.name, "Segment": "", "Coord": coordinate_shape(coordinate)}


def _service_addresses(service: Service) -> dict[str, Any]:
    """Return the tagged addresses: those registered, and for a service whose address is an IP lan_ipvN and wan_ipvN."""
    family = _family(service.address)
    made = dict.fromkeys((f"lan_{family}", f"wan_{family}"), (service.address, service.port)) if family else {}
    addresses = made | {name: (address, port) for name, address, port in service.tagged_addresses}
    return {name: {"Address": address, "Port": port} for name, (address, port) in sorted(addresses.items())}


def node_meta(node: CatalogNode) -> dict[str, str]:
    """Return a node's metadata as answers show it.

    A Consul's agents add their network segment; the only one here has no name.
    """
    return dict(node.meta) if node.is_external else {"consul-network-segment": "", **node.meta}


def _tagged_addresses(node: CatalogNode) -> dict[str, str]:
    if node.is_external:
        return dict(node.tagged_addresses)
    host = node.address.host
    family = _family(host)
    names = ("lan", f"lan_{family}", "wan", f"wan_{family}") if family else ("lan", "wan")
    return dict.fromkeys(names, host)


@lru_cache(FAMILIES_REMEMBERED_MAX)
def _family(host: str) -> str:
    """Return `ipv4` or `ipv6`; empty for what Go's ParseIP refuses: a name, or an address with a zone."""
    try:
        ip = ip_address(host)
    except ValueError:
        return ""
    if isinstance(ip, IPv4Address):
        return "ipv4"
    if ip.scope_id is not None:
        return ""
    return "ipv4" if ip.ipv4_mapped is not None else "ipv6"


def _indexes(value: Indexed[Service] | ListedCheck | CatalogNode) -> dict[str, int]:
    return {"CreateIndex": value.create_index, "ModifyIndex": value.modify_index}
