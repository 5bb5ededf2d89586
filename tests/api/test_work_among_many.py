"""Probes, scrapes and other small reads do no work per member, unless the members have changed."""

import pytest

from shoal.api.facade.exporters import read_own_exports
from shoal.api.http.cache import RECENT_S
from shoal.api.http.request import Request
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.wire.statement import CAPABILITIES, EXPORTS_CATALOG
from tests.api.http_client import fetch_app, make_app, make_consul_app
from tests.api.memory_node import MemoryNode, identity, remote_service
from tests.support.work import count_lines, finish

FEW, MANY = 20, 80
BOTH = ("/livez", "/readyz", "/metrics", "/v1/agent/self", "/v1/status/leader", "/v1/status/peers")
READS = (
    *((make, path) for make in (make_app, make_consul_app) for path in BOTH),
    *((make_app, path) for path in ("/v1/agent/health?region=global", "/v1/regions", "/v1/metrics")),
    *((make_app, path) for path in ("/v1/service/db?region=global", "/v1/cluster/identity")),
    *((make_consul_app, path) for path in ("/v1/agent/metrics", "/v1/catalog/datacenters", "/v1/event/list")),
    *((make_consul_app, path) for path in ("/v1/status/leader?dc=dc2", "/v1/health/service/db?dc=dc2")),
)


def crowd(size):
    """Return a node that exports no datacenter, because older agents offer their metrics."""
    view = MemoryNode(size)
    for number in range(2, size + 1):
        view.change_member(number, capabilities=CAPABILITIES | EXPORTS_CATALOG)
        view.add_remote(f"n{number}", Service(METRICS_ID, AGENT_SERVICE))
        view.node.engine.context.times.of(identity(number).id).add(0.001)
    view.change_member(5, datacenter="dc2", region="other")
    view.add_remote("n5", remote_service("db"))
    view.set_status(6, Status.FAILED)
    return view


async def lines_of_reads(monkeypatch, clock, size):
    """Return the lines that the handler of each read executes, after an unrelated change."""
    view = crowd(size)
    apps = {make: make(view) for make in (make_app, make_consul_app)}
    counts = {}
    call = Request.call
    lines = []

    def counted(request, handler):
        results = []

        def run():
            result = call(request, handler)
            results.append(finish(result) if hasattr(result, "send") else result)

        lines.append(count_lines(run))
        return results[0]

    with monkeypatch.context() as patch:
        patch.setattr(Request, "call", counted)
        for make, path in READS:
            for output in ("first", "second"):
                view.add_remote("n5", None, Check("c", "c", CheckStatus.PASSING, output=output, service_id="db"))
                clock.jump(2 * RECENT_S)
                assert (await fetch_app(apps[make], "GET", path)).status == 200, path
            counts[make.__name__, path] = lines[-1]
    return counts


@pytest.mark.slow
async def test_small_reads_do_not_visit_every_member(monkeypatch, autojump_clock):
    await lines_of_reads(monkeypatch, autojump_clock, FEW)  # fills the process's own caches
    few = await lines_of_reads(monkeypatch, autojump_clock, FEW)
    many = await lines_of_reads(monkeypatch, autojump_clock, MANY)
    assert {read: many[read] - few[read] for read in few if many[read] - few[read] >= MANY - FEW} == {}


async def test_an_agent_that_is_outranked_does_not_rank_the_others():
    def lines(size):
        node = crowd(size).node
        assert not finish(read_own_exports(node))("dc1")
        return count_lines(lambda: finish(read_own_exports(node)))

    assert lines(8) == lines(16)
