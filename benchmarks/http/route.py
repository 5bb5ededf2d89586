"""Requests per second and latency of the most used routes, compared with a bare app that sends the same bytes."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from statistics import median
from tempfile import TemporaryDirectory

from shoal.benchmarks.http_load import Load, LoadRoute, best_client
from shoal.benchmarks.process_cost import read_used
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.server_process import ServerProcess

MEMBERS = "/v1/agent/members"


@dataclass(frozen=True, slots=True)
class Route:
    """A path and a cluster size."""

    path: str
    member_count: int

    @property
    def title(self) -> str:
        """Return the label for reports."""
        return f"{self.path}, {self.member_count:,} members" if self.path == MEMBERS else self.path


@dataclass(frozen=True, slots=True)
class RouteScale:
    """How much is measured."""

    routes: tuple[Route, ...]
    connection_counts: tuple[int, ...]
    rounds: int
    load_s: float
    """Seconds of load per route, number of connections, side and round; wrk takes whole ones."""

    @classmethod
    def full(cls) -> RouteScale:
        """Return the scale of the published figures."""
        small = tuple(Route(path, 100) for path in (MEMBERS, "/v1/agent/health", "/v1/agent/self"))
        return cls((small[0], Route(MEMBERS, 1_000), *small[1:]), (1, 16, 256), 5, 2.0)

    @classmethod
    def tiny(cls) -> RouteScale:
        """Return the scale of a smoke test."""
        return cls((Route(MEMBERS, 10), Route("/v1/agent/health", 10)), (1, 4), 1, 0.3)


@dataclass(slots=True)
class AnsweringSide:
    """The results of either the node or the bare app."""

    rates: list[float] = field(default_factory=list)
    p50_s: list[float] = field(default_factory=list)
    p99_s: list[float] = field(default_factory=list)
    cpu_s: list[float] = field(default_factory=list)
    """Of the server's process, per request."""

    def add(self, got: Load, cpu_s: float) -> None:
        """Add one load."""
        self.rates.append(got.rate)
        self.p50_s.append(got.p50_s)
        self.p99_s.append(got.p99_s)
        self.cpu_s.append(cpu_s / got.answers)

    def as_json(self) -> dict[str, float]:
        """Return the medians."""
        return {
            "requests_per_s": median(self.rates),
            "p50_ms": median(self.p50_s) * 1e3,
            "p99_ms": median(self.p99_s) * 1e3,
            "cpu_us": median(self.cpu_s) * 1e6,
        }


@dataclass(slots=True)
class RouteComparison:
    """The results for one route and connection count."""

    route: Route
    connection_count: int
    node: AnsweringSide = field(default_factory=AnsweringSide)
    bare: AnsweringSide = field(default_factory=AnsweringSide)

    @property
    def ratios(self) -> list[float]:
        """The node's requests per second relative to the bare app's, by round."""
        return [ours / bare for ours, bare in zip(self.node.rates, self.bare.rates, strict=True)]

    @property
    def cpu_ratios(self) -> list[float]:
        """The bare app's CPU per request relative to the node's, by round: the same ratio without the client."""
        return [bare / ours for ours, bare in zip(self.node.cpu_s, self.bare.cpu_s, strict=True)]

    def as_json(self) -> dict[str, object]:
        return {
            "route": self.route.title,
            "connections": self.connection_count,
            "node": self.node.as_json(),
            "bare": self.bare.as_json(),
            "ratio": median(self.ratios),
            "ratio_low": min(self.ratios),
            "ratio_high": max(self.ratios),
            "cpu_ratio": median(self.cpu_ratios),
        }


def compare_routes(scale: RouteScale) -> tuple[str, list[RouteComparison]]:
    """Load every route by every number of connections, node and bare in turn; also name the client."""
    client, load = best_client()
    progress = Progress("http")
    comparisons = [RouteComparison(route, count) for route in scale.routes for count in scale.connection_counts]
    with TemporaryDirectory(prefix="shoal-") as directory, ExitStack() as stack:
        servers = dict(_start_servers(directory, scale.routes, stack))
        for number in range(1, scale.rounds + 1):
            for comparison in comparisons:
                progress.report_sometimes(f"round {number} of {scale.rounds}: {comparison.route.title}")
                for side in ("node", "bare") if number % 2 else ("bare", "node"):
                    _load(servers[comparison.route.member_count], side, comparison, load, scale.load_s)
    return client, comparisons


def _start_servers(directory: str, routes: Sequence[Route], stack: ExitStack) -> Iterator[tuple[int, ServerProcess]]:
    """Start one server per number of members."""
    for count in dict.fromkeys(route.member_count for route in routes):
        paths = [route.path for route in routes if route.member_count == count]
        data_dir = f"{directory}/{count}"
        yield count, stack.enter_context(ServerProcess("shoal.benchmarks.http.server", data_dir, str(count), *paths))


def _load(server: ServerProcess, side: str, comparison: RouteComparison, load: LoadRoute, load_s: float) -> None:
    """Load one side of a comparison once."""
    used = read_used(server.pid)
    got = load(server.ports[side], comparison.route.path, comparison.connection_count, load_s)
    cpu_s = read_used(server.pid).cpu_s_since(used)
    (comparison.node if side == "node" else comparison.bare).add(got, cpu_s)


def format_comparisons(comparisons: Sequence[RouteComparison]) -> str:
    """Format a table: rates in requests a second, latencies in milliseconds, CPU in microseconds."""
    width = max(len(one.route.title) for one in comparisons)
    head = f"{'':<{width}}  {'conns':>5}  {'node/s':>7} {'p50':>7} {'p99':>7} {'CPU us':>7}  "
    lines = [f"{head}{'bare/s':>7} {'p50':>7} {'p99':>7} {'CPU us':>7}  node/bare"]
    for one in comparisons:
        sides = "  ".join(
            f"{side['requests_per_s']:>7,.0f} {side['p50_ms']:>7.2f} {side['p99_ms']:>7.2f} {side['cpu_us']:>7.0f}"
            for side in (one.node.as_json(), one.bare.as_json())
        )
        ratio = f"{median(one.ratios):.0%} [{min(one.ratios):.0%} .. {max(one.ratios):.0%}]"
        ratio += f"; by CPU {median(one.cpu_ratios):.0%}"
        lines.append(f"{one.route.title:<{width}}  {one.connection_count:>5}  {sides}  {ratio}")
    return "\n".join(lines)
