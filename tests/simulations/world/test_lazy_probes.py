"""Lazy probes give the same detection results and timing as real packets."""

from statistics import fmean

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import World
from shoal.simulations.world.lazy_probes import LazyProbes
from shoal.simulations.world.object_transport import ObjectTransport

NODES = 20
CALM_S, LONGEST_S = 10.0, 30.0


def run(seed: int, *, lazy: bool) -> tuple[float, float, float, float, float]:
    """Crash one of twenty. Return the first, mean and last detection time, and probes and packets per node-second."""
    world = World(seed, Settings.lan(), transport=ObjectTransport, lazy_probes=LazyProbes if lazy else None)
    nodes = world.settled(NODES)
    world.run(CALM_S + seed % 10 / 10)
    probes = sum(node.engine.counters.probes for node in nodes) / NODES / world.now
    packets = sum(node.sent for node in nodes) / NODES / world.now
    victim, *others = nodes
    world.crash(victim)
    killed_at, known_at = world.now, dict[int, float]()
    while len(known_at) < len(others) and world.now < killed_at + LONGEST_S:
        world.run(0.1)
        for node in others:
            member = node.engine.membership.get(victim.id)
            if member is not None and member.status is Status.FAILED:
                known_at.setdefault(node.index, world.now - killed_at)
    assert len(known_at) == len(others)
    return min(known_at.values()), fmean(known_at.values()), max(known_at.values()), probes, packets


@pytest.mark.long
def test_lazy_probes_match_detection_times_and_traffic() -> None:
    seeds = range(20)
    lazy, eager = (
        [fmean(column) for column in zip(*(run(seed, lazy=how) for seed in seeds), strict=True)]
        for how in (True, False)
    )
    assert lazy[:3] == pytest.approx(eager[:3], rel=0.15)
    assert lazy[3:] == pytest.approx(eager[3:], rel=0.05)


@pytest.mark.slow
def test_watched_world_sends_every_packet() -> None:

    class Watcher:
        def see_step(self, step: object) -> None:
            """Ignore it."""

        def see_event(self, *event: object) -> None:
            """Ignore it."""

    counts = []
    for lazy in (True, False):
        world = World(1, Settings.lan(), transport=ObjectTransport, lazy_probes=LazyProbes if lazy else None)
        world.watch(Watcher())
        world.settled(NODES)
        world.run(CALM_S)
        counts.append(world.schedule.events)
    assert counts[0] == counts[1]
