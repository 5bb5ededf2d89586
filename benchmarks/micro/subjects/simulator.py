"""The cost of simulating one second of an idle cluster, which dominates large simulations."""

from collections.abc import Callable, Iterator
from functools import partial

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.largest.cluster import LONGEST_S, TYPICAL_S
from shoal.benchmarks.micro.kernel import SEED, Calls, Kernel, again, time_kernel
from shoal.benchmarks.micro.scale import Scale
from shoal.simulations.world import Latency, World
from shoal.simulations.world.lazy_probes import LazyProbes
from shoal.simulations.world.object_transport import ObjectTransport

MEMBER_COUNT = 30
SETTLE_S = 5.0
CALLS = 8


def _rest(lazy_probes: Callable[[World], LazyProbes] | None) -> Calls:
    world = World(SEED, latency=Latency.tail(TYPICAL_S, LONGEST_S), transport=ObjectTransport, lazy_probes=lazy_probes)
    world.settled(MEMBER_COUNT)
    world.run(SETTLE_S)
    return again(lambda: world.run(1.0))


KERNELS = (
    Kernel(f"a second of {MEMBER_COUNT} members at rest", "simulator", partial(_rest, None), CALLS),
    Kernel(f"a second of {MEMBER_COUNT} members at rest, lazy probes", "simulator", partial(_rest, LazyProbes), CALLS),
)


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure both ways of probing."""
    for kernel in KERNELS:
        yield time_kernel(kernel, scale)
