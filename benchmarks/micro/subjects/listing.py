"""The member list over HTTP, compared with a bare route returning the same bytes. See `python -m benchmarks http`."""

from collections.abc import Iterator

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.http.route import MEMBERS, Route, RouteScale, compare_routes
from shoal.benchmarks.micro.scale import Scale

MEMBER_COUNT = 100
CONNECTION_COUNT = 16
RATIO = 85.0
"""As a percentage of the bare route's throughput."""


def measure(scale: Scale) -> Iterator[Figure]:
    """Load both routes in turn."""
    route = Route(MEMBERS, MEMBER_COUNT)
    client, [one] = compare_routes(RouteScale((route,), (CONNECTION_COUNT,), scale.http_rounds, scale.http_s))
    for title, side in ((route.title, one.node), ("bare route, the same bytes", one.bare)):
        yield figure(title, "1/s", side.rates, note=f"{client}, {CONNECTION_COUNT} connections")
        yield figure(f"{title}: CPU per request", "us", [1e6 * cpu_s for cpu_s in side.cpu_s])
    yield figure("throughput relative to the bare route", "%", [100 * ratio for ratio in one.ratios], at_least=RATIO)
    yield figure("the same by CPU per request", "%", [100 * ratio for ratio in one.cpu_ratios])
