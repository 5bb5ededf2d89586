"""A client that polls every service finds each response cached, and none can make the cache outgrow the catalog."""

import gc
import tracemalloc

import pytest

from shoal.api.facade import response_cache
from shoal.api.http import service_cache
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.status import Status
from tests.api.http_client import fetch_app, make_app, make_consul_app
from tests.api.memory_node import MemoryNode, remote_service

ENTRIES_MAX = 2
CATALOG, HEALTH, NOMAD = "/v1/catalog/service/{}?", "/v1/health/service/{}?", "/v1/service/{}?"
POLLS = [
    (CATALOG, HEALTH),
    (HEALTH + "passing&tag=on",),
    (NOMAD,),
    (NOMAD + "region=global&filter=Tags+contains+on",),
]
LARGE_TAG = "x" * 250
LARGE_TAGS = tuple(f"{LARGE_TAG}{number}" for number in range(3))


class Cluster:
    """Each service runs on n2 and n3. The shared part of the cache is much smaller than the catalog."""

    def __init__(self, monkeypatch, count, tags=("on",)):
        monkeypatch.setattr(response_cache, "ENTRIES_MAX", ENTRIES_MAX)
        self.view = MemoryNode(4)
        self.names = [f"svc{number}" for number in range(count)]
        for name in self.names:
            for node in ("n2", "n3"):
                self.view.add_remote(node, remote_service(name, tags=tags))
        self._consul, self._nomad = make_consul_app(self.view), make_app(self.view)
        self._read_count = 0
        offer = self.view.catalog.offer

        def counted(*arguments):
            self._read_count += 1
            return offer(*arguments)

        monkeypatch.setattr(self.view.catalog, "offer", counted)

    async def poll(self, *paths, names=None):
        """Request every service, and return how often a node was read."""
        self._read_count = 0
        for name in names or self.names:
            for path in paths:
                app = self._nomad if path.startswith(NOMAD) else self._consul
                assert (await fetch_app(app, "GET", path.format(name))).status == 200
        return self._read_count


@pytest.mark.slow
@pytest.mark.parametrize("paths", POLLS)
@pytest.mark.parametrize("count", [5, 20])
async def test_a_poll_reads_only_what_has_changed(monkeypatch, count, paths):
    cluster = Cluster(monkeypatch, count)
    view = cluster.view
    await view.services.register_check(CheckDefinition("beat", "beat", ttl_s=60.0))
    assert await cluster.poll(*paths) == 2 * count * len(paths)
    assert await cluster.poll(*paths) == 0

    view.set_status(4, Status.FAILED)
    view.add_member(5, region="other")
    await view.services.update_ttl("beat", CheckStatus.PASSING, "new output")
    assert await cluster.poll(*paths) == 0

    view.add_remote("n2", None, Check("c", "c", CheckStatus.WARNING, service_id="svc1"))
    is_built_by_node = not paths[0].startswith(NOMAD)
    assert await cluster.poll(*paths) == (len(paths) if is_built_by_node else 2)


@pytest.mark.slow
@pytest.mark.parametrize("count", [2, 8])
async def test_a_poll_of_each_datacenter_reads_and_keeps_each_node_once(monkeypatch, count):
    cluster = Cluster(monkeypatch, 0)
    for number in range(10, 10 + count):
        cluster.view.add_member(number, datacenter=f"Site{number}")
        cluster.view.add_remote(f"n{number}", remote_service("web"))
    paths = [f"{HEALTH}dc=site{number}" for number in range(10, 10 + count)]
    assert await cluster.poll(*paths, names=["web"]) == count
    cluster.view.change_member(10, datacenter="Site11")
    assert await cluster.poll(paths[1], names=["web"]) == 1


@pytest.mark.slow
@pytest.mark.parametrize("path", [CATALOG, HEALTH, NOMAD])
async def test_other_requests_do_not_displace_a_plain_poll(monkeypatch, path):
    cluster = Cluster(monkeypatch, 5)
    await cluster.poll(path + "filter=&pretty", path + "tag=on&per_page=5")
    await cluster.poll(path)
    await cluster.poll(path + "tag=on&per_page=5", path + "tag=off&choose=1|key")
    await cluster.poll(path, names=[*map(str.upper, cluster.names), "a", "b", "c"])
    assert await cluster.poll(path) == 0


@pytest.mark.slow
async def test_a_poll_takes_over_from_one_that_has_ended(monkeypatch, mock_clock):
    cluster = Cluster(monkeypatch, 5)
    await cluster.poll(HEALTH)
    mock_clock.jump(service_cache.IDLE_S)
    await cluster.poll(HEALTH + "passing")
    assert await cluster.poll(HEALTH + "passing") == 0


def body_size():
    """Return the bytes that JSON encoding has allocated, and that are still in use."""
    gc.collect()
    files = [tracemalloc.Filter(True, pattern) for pattern in ("*/http/encoding.py", "*/catalog/instance_list.py")]
    return sum(trace.size for trace in tracemalloc.take_snapshot().filter_traces(files).traces)


@pytest.mark.slow
@pytest.mark.parametrize("path", [HEALTH, NOMAD])
@pytest.mark.parametrize("count", [10, 30])
async def test_memory_follows_the_catalog_and_not_the_requests(monkeypatch, count, path):
    cluster = Cluster(monkeypatch, count, LARGE_TAGS)
    tracemalloc.start()
    try:
        await cluster.poll(path)
        polled = body_size()
        shared = 2 * ENTRIES_MAX * polled / count  # indentation makes a response larger
        assert polled > count * 2 * sum(map(len, LARGE_TAGS))

        field = "ID" if path == NOMAD else "Service.ID"
        await cluster.poll(path + "pretty", *(f"{path}filter={field}!=x{number}" for number in range(2)))
        await cluster.poll(path, names=[f"unknown{number}" for number in range(count)])
        assert body_size() < polled + shared

        for name in cluster.names:
            cluster.view.remove_remote("n2", service_id=name)
        assert body_size() < shared
    finally:
        tracemalloc.stop()
