"""Starts machines as a cluster that has already formed.

Joining one by one costs far more than most scripts, because every join is gossiped to every member. Here each node
starts alone, and then merges the others' signed statements as if a sync had delivered them. It stores, lists, probes
and watches those members by its ordinary code.
"""

from random import Random

import trio

from shoal.node.runtime.host import running_on
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Record
from shoal.simulations.operations.cluster import Cluster
from shoal.simulations.operations.machine import Machine

SETTLE_INTERVALS = 3
"""Probe intervals in which the nodes open their watch connections and measure their first round trips."""


async def form(cluster: Cluster, rng: Random, probe_interval_s: float) -> None:
    """Start all machines of a new cluster, and return when it is at rest."""

    async def start(machine: Machine, delay_s: float) -> None:
        await trio.sleep(delay_s)
        await machine.start()

    async with trio.open_nursery() as nursery:
        for machine in cluster.machines:  # real nodes do not probe in step
            nursery.start_soon(start, machine, rng.uniform(0, probe_interval_s))
    await trio.sleep(probe_interval_s)

    nodes = [machine.node for machine in cluster.machines]
    records = [node.engine.local.record for node in nodes]
    facts = [fact for node in nodes for fact in node.membership.facts.of(node.local.id).values()]
    for machine in cluster.machines:
        with running_on(machine.host):
            _introduce(machine, records, facts)
    await trio.sleep(SETTLE_INTERVALS * probe_interval_s)


def _introduce(machine: Machine, records: list[Record], facts: list[Fact]) -> None:
    node = machine.node
    engine = node.engine
    own_id = node.local.id
    peers = [record for record in records if record.id != own_id]
    if not peers:
        return
    now = node.driver.now
    engine.updates.accept_all(now, peers[0].id, [Claim(record) for record in peers])
    for fact in facts:
        if fact.owner != own_id:
            engine.facts.merge(now, fact, fact.owner, spreads=False)
    for record in peers:
        node.driver.verifier.remember(record)
        engine.gossip.proofs.prove(record.id, record.address)
    for record in records:
        engine.gossip.queue.forget(record)  # everyone has it
    node.driver.perform(engine.context.drain())
    node.peer_feed.handle_synced(peers[0].id)
