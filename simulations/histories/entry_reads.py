"""Reads an external entry from a node: by sampling its front ends, and with blocking queries.

An embedded node lists no external instances, so it is not asked.
"""

from collections.abc import Callable
from http import HTTPStatus
from typing import Any

import trio

from shoal.embedding.trio_node import Node
from shoal.simulations.histories.datacenter_reads import list_passing
from shoal.simulations.histories.entries import Entry
from shoal.simulations.histories.view import Lookup, Reader, ask_dns, body_of
from shoal.simulations.operations.machine import Machine

RETRY_S = 2.0
"""After an error. The samples cover that time."""


async def look_up_entry(reader: Reader, entry: Entry) -> dict[str, Lookup]:
    """Return the addresses of the entry's service, by front end."""
    resolved = await ask_dns(reader, entry.dns_name)
    native = body_of(await reader.http(f"/v1/cluster/services/{entry.service}?passing"))
    consul = await list_passing(reader, entry.service, entry.datacenter)
    return {
        "DNS": resolved,
        "native": None if native is None else frozenset(one["address"] for one in native["instances"]),
        "Consul": None if consul is None else _addresses(consul),
    }


def watch_entry(machine: Machine, entry: Entry, on_lookup: Callable[[Lookup], None]) -> None:
    """Pass on the result of every successful blocking query for an entry, until the machine's process ends."""
    target = f"/v1/health/service/{entry.service}?passing&dc={entry.datacenter}"

    async def watch(node: Node) -> None:
        index = "0"
        while machine.runs(node):
            reply = await machine.consul(f"{target}&index={index}")
            if reply.status == HTTPStatus.OK and machine.runs(node):
                index = reply.headers["x-consul-index"]
                on_lookup(_addresses(reply.json()))
            else:
                index = "0"
                await trio.sleep(RETRY_S)

    if machine.is_running:
        machine.spawn(watch)


def _addresses(found: Any) -> frozenset[str]:
    return frozenset(one["Service"]["Address"] or one["Node"]["Address"] for one in found)
