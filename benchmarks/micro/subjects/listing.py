"""The member list over HTTP, compared with a bare route that returns the same bytes."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from tempfile import TemporaryDirectory

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.http_load import best_client
from shoal.benchmarks.micro.scale import Scale
from shoal.benchmarks.process_cost import read_used
from shoal.benchmarks.server_process import ServerProcess

SERVER = "shoal.benchmarks.micro.subjects.listing_server"
PATH = "/v1/agent/members"
MEMBER_COUNT = 100
CONNECTION_COUNT = 16
RATIO = 85.0
"""As a percentage of the bare route's throughput."""


@dataclass(slots=True)
class Samples:
    """The results of either the node or the bare route, with one item per round."""

    rates: list[float] = field(default_factory=list)
    """Requests per second."""
    cpu_us: list[float] = field(default_factory=list)
    """The server's CPU time per request."""


def measure(scale: Scale) -> Iterator[Figure]:
    """Load both routes in turn, in alternating order."""
    client, load = best_client()
    node, bare = Samples(), Samples()
    sides = [("node", node), ("bare", bare)]
    with (
        TemporaryDirectory(prefix="shoal-") as directory,
        ServerProcess(SERVER, f"{directory}/node", str(MEMBER_COUNT), PATH) as server,
    ):
        for _ in range(scale.http_rounds):
            for name, samples in sides:
                used = read_used(server.pid)
                result = load(server.ports[name], PATH, CONNECTION_COUNT, scale.http_s)
                cpu_s = read_used(server.pid).cpu_s_since(used)
                samples.rates.append(result.rate)
                samples.cpu_us.append(1e6 * cpu_s / result.answers)
            sides.reverse()
    for title, samples in ((f"{PATH}, {MEMBER_COUNT} members", node), ("bare route, the same bytes", bare)):
        yield figure(title, "1/s", samples.rates, note=f"{client}, {CONNECTION_COUNT} connections")
        yield figure(f"{title}: CPU per request", "us", samples.cpu_us)
    yield figure("throughput relative to the bare route", "%", _percentages(node.rates, bare.rates), at_least=RATIO)
    yield figure("the same by CPU per request", "%", _percentages(bare.cpu_us, node.cpu_us))


def _percentages(values: list[float], references: list[float]) -> list[float]:
    """Compare round by round, so that a slow period of the machine affects both sides alike."""
    return [100 * value / reference for value, reference in zip(values, references, strict=True)]
