"""Reads a node of a cluster that has several datacenters.

DNS and Consul's dialect answer for one datacenter at a time. Their results are also merged, so that the promises about
the whole cluster apply to them unchanged.
"""

from collections.abc import Iterable, Sequence
from http import HTTPStatus
from typing import Any

from shoal.simulations.histories.view import (
    DatacenterLookups,
    Instance,
    Lookup,
    Reader,
    addresses_of,
    ask_dns,
    body_of,
    instances_of,
)
from shoal.simulations.operations.machine import DEPLOYED_SERVICE

UNKNOWN_DATACENTER = b"No path to datacenter"


def dns_names(service: str, datacenters: Sequence[str]) -> list[str]:
    """Return the names that `look_up_by_datacenter` resolves."""
    return [f"{service}.query.consul", *(f"{service}.service.{datacenter}.consul" for datacenter in datacenters)]


async def look_up_by_datacenter(
    reader: Reader, service: str, plain: dict[str, Lookup], datacenters: Sequence[str]
) -> DatacenterLookups:
    """Ask for a service in each datacenter, and with failover. `plain` is the result of `look_up`."""
    named = {}
    for datacenter in datacenters:
        named[datacenter] = {
            "DNS": await ask_dns(reader, f"{service}.service.{datacenter}.consul"),
            "Consul": addresses_of(await list_passing(reader, service, datacenter)),
        }
    executed, source = await execute_query(reader, service)
    return DatacenterLookups(
        local={"DNS": plain["DNS"], "Consul": plain["Consul"]},
        named=named,
        failover={
            "DNS": await ask_dns(reader, f"{service}.query.consul"),
            "Consul": executed,
        },
        source=source,
    )


async def execute_query(reader: Reader, service: str) -> tuple[Lookup, tuple[str, int]]:
    """Return the result of /v1/query/NAME/execute, with its `Datacenter` and `Failovers`."""
    reply = await reader.consul(f"/v1/query/{service}/execute")
    executed = reply.json() if reply.status == HTTPStatus.OK else {}
    return addresses_of(executed.get("Nodes")), (executed.get("Datacenter", ""), executed.get("Failovers", 0))


def merge_datacenters(found: DatacenterLookups) -> dict[str, Lookup]:
    """Return what DNS and Consul's dialect have in all datacenters together."""
    return {front_end: _merge(one[front_end] for one in found.named.values()) for front_end in found.local}


async def list_deployed_anywhere(reader: Reader, datacenters: Sequence[str]) -> frozenset[Instance] | None:
    """Ask Consul's dialect for the passing instances of `DEPLOYED_SERVICE` in all datacenters."""
    return _merge([instances_of(await list_passing(reader, DEPLOYED_SERVICE, one)) for one in datacenters])


async def list_passing(reader: Reader, service: str, datacenter: str) -> Any:
    """Return Consul's health entries for the passing instances in one datacenter, or None for an error."""
    reply = await reader.consul(f"/v1/health/service/{service}?passing&dc={datacenter}")
    if UNKNOWN_DATACENTER not in reply.body:
        return body_of(reply)
    # Consul has one error for a datacenter that does not exist and for one that is out of reach. DNS tells them apart.
    is_doubted = await ask_dns(reader, f"{service}.service.{datacenter}.consul") is None
    return None if is_doubted else []


def _merge[T](results: Iterable[frozenset[T] | None]) -> frozenset[T] | None:
    """Return all instances. If there are none, an error in any datacenter is an error of the whole."""
    parts = list(results)
    found = frozenset(one for part in parts for one in part or ())
    return None if not found and None in parts else found
