"""Behavior hashes of whole nodes, which a refactoring must leave unchanged.

The engines of `behaviour` have no catalog, so none of them ever doubts a loss or fails a lookup. These histories do.
Each one is a script for `simulations.operations`, and its hash covers what every running node tells its users at fixed
times. It includes no message text, ID or index. No oracle takes part, so a new check does not change a hash.
"""

from collections.abc import Awaitable, Callable
from hashlib import blake2b
from http import HTTPStatus
from typing import NamedTuple

import msgspec
import trio
import trio.testing

from shoal.simulations.behaviour import HASH_SIZE, STORED_SEED
from shoal.simulations.operations import Cluster, Machine, simulate
from shoal.simulations.operations.front_ends import HttpReply
from shoal.simulations.operations.machine import SERVICE_PORT, SHARED_SERVICE, own_service

SAMPLE_S = 2
"""The time between samples while a history waits. Reading the nodes costs more than running them."""
READ_TIMEOUT_S = 1e-9
"""Virtual time passes only when every task is blocked, so a read that takes this long is being held."""
WARM_UP_S = 6
"""For the nodes to store what they know."""
REMOTE_SERVICE = own_service("n3")
"""Every history loses n3 or cuts it off."""
NEW_SERVICE = "new"


class Transcript:
    """A hash of the responses of a cluster's nodes."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._hash = blake2b(digest_size=HASH_SIZE)

    async def watch(self, seconds: int) -> None:
        """Sample every running node for a while, and then request its status."""
        for _ in range(seconds // SAMPLE_S):
            await trio.sleep(SAMPLE_S)
            await trio.testing.wait_all_tasks_blocked()
            for machine in self._cluster.running:
                self._add(await _sample(machine))
        for machine in self._cluster.running:
            status = await machine.status()
            kinds = sorted((finding["kind"], finding["severity"]) for finding in status["findings"])
            self._add([status["verdict"], kinds])

    def _add(self, value: object) -> None:
        self._hash.update(msgspec.json.encode(value))

    def hexdigest(self) -> str:
        """Return the hash so far, as 12 hex digits."""
        return self._hash.hexdigest()


async def _sample(machine: Machine) -> list[object]:
    """Return a node's members, readiness, lists and lookups."""
    members = await machine.members()
    return [
        machine.name,
        sorted((one["name"], one["status"]) for one in members["members"]),
        members.get("partial", False),
        members.get("isolated", False),
        sorted(members.get("missing", {}).values()),
        await machine.is_ready(),
        await _unless_held(_summarize(machine.consul("/v1/catalog/services"))),
        await _unless_held(_summarize(machine.consul("/v1/health/state/any"))),
        await _unless_held(_summarize(machine.consul(f"/v1/health/service/{SHARED_SERVICE}?passing"))),
        await _unless_held(_summarize(machine.consul(f"/v1/health/service/{REMOTE_SERVICE}"))),
        await _unless_held(_summarize(machine.consul(f"/v1/health/service/{NEW_SERVICE}"))),
        await _unless_held(_summarize(machine.http("/v1/services"))),
        await _unless_held(_summarize(machine.http(f"/v1/service/{REMOTE_SERVICE}"))),
        await _unless_held(machine.dig(f"{SHARED_SERVICE}.service.consul")),
        await _unless_held(machine.dig(f"{REMOTE_SERVICE}.service.consul")),
        await _unless_held(machine.dig(f"{NEW_SERVICE}.service.consul")),
    ]


async def _summarize(request: Awaitable[HttpReply]) -> list[object]:
    """Return the status code of a response, its leader headers, and the number of its results."""
    reply = await request
    leader_headers = [reply.headers.get(f"x-{dialect}-knownleader") for dialect in ("consul", "nomad")]
    if reply.status != HTTPStatus.OK:
        return [reply.status, leader_headers]
    results = reply.json()
    # Nomad groups its list of services by namespace.
    is_grouped = isinstance(results, list) and results and "Services" in results[0]
    count = len(results[0]["Services"]) if is_grouped else len(results)
    return [reply.status, leader_headers, count]


async def _unless_held(read: Awaitable[object]) -> object:
    with trio.move_on_after(READ_TIMEOUT_S):
        return await read
    return "held"


async def _isolation_and_healing(cluster: Cluster, transcript: Transcript) -> None:
    """A node is cut off twice, and the second cut outlasts its doubt. The others register a service meanwhile."""
    cluster.links.unplug("n3")
    await transcript.watch(20)
    await cluster["n1"].node.register(NEW_SERVICE, SERVICE_PORT)
    cluster.links.heal()
    await transcript.watch(14)
    cluster.links.unplug("n3")
    await transcript.watch(64)
    cluster.links.heal()
    await transcript.watch(20)


async def _large_loss(cluster: Cluster, transcript: Transcript) -> None:
    """Three of five hosts lose power. One returns during the doubt, and the others never do."""
    for name in ("n3", "n4", "n5"):
        await cluster[name].lose()
    await transcript.watch(24)
    await cluster["n4"].start()
    await transcript.watch(44)


async def _restart_behind_a_cut(cluster: Cluster, transcript: Transcript) -> None:
    """An isolated node restarts twice before its link returns."""
    cluster.links.unplug("n3")
    await transcript.watch(16)
    await cluster["n3"].restart()
    await transcript.watch(24)
    await cluster["n3"].restart()
    await transcript.watch(50)
    cluster.links.heal()
    await transcript.watch(20)


class NodeHistory(NamedTuple):
    """A script, and the size of the converged cluster on which it begins."""

    nodes: int
    script: Callable[[Cluster, Transcript], Awaitable[None]]


HISTORIES = {
    "isolation_and_healing": NodeHistory(3, _isolation_and_healing),
    "large_loss": NodeHistory(5, _large_loss),
    "restart_behind_a_cut": NodeHistory(3, _restart_behind_a_cut),
}


def history_row(name: str) -> str:
    """Return the key of a history's line in the file of hashes."""
    return f"{name} lan nodes"


def hash_history(name: str) -> str:
    """Run one of `HISTORIES`, and return its hash."""
    history = HISTORIES[name]

    async def run(cluster: Cluster) -> str:
        transcript = Transcript(cluster)
        await transcript.watch(WARM_UP_S)
        await history.script(cluster, transcript)
        return transcript.hexdigest()

    return simulate(run, history.nodes, seed=STORED_SEED, profile="lan")


def hash_histories() -> dict[str, dict[int, str]]:
    """Return the hashes of all histories, by row and seed."""
    return {history_row(name): {STORED_SEED: hash_history(name)} for name in HISTORIES}
