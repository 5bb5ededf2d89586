"""Which agents export service health, and what they count."""

import pytest
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse_openmetrics

from shoal.api.facade.exporters import Candidate, choose_exporters
from shoal.api.facade.metric_types import LargeGauge
from shoal.api.facade.tokens import Scope
from shoal.api.metrics.prometheus import write_gauges
from shoal.embedding.trio_node import open_node
from shoal.node.config.config import Config
from shoal.protocol.catalog.check import Check, CheckStatus, maintenance_check
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.swim.peer_table import FirstSync
from shoal.protocol.wire.statement import CAPABILITIES, EXPORTS_CATALOG
from tests.api.http_client import fetch, fetch_app, make_app
from tests.api.memory_node import MemoryNode, remote_service
from tests.node.cut_off import lose
from tests.support.work import finish


def offer(view, number, status="passing"):
    view.add_remote(f"n{number}", remote_service("db"), Check("db", "db", CheckStatus(status), service_id="db"))


async def scrape(view, name):
    response = await fetch(view, "GET", "/metrics", headers={"Accept": "application/openmetrics-text"})
    return [one for family in parse_openmetrics(response.text) for one in family.samples if one.name == name]


async def counts(view):
    samples = [one for one in await scrape(view, "shoal_service_instances") if one.labels["service"] == "db"]
    return {(one.labels["datacenter"], one.labels["health"]): one.value for one in samples if one.value}


def test_every_datacenter_has_three_exporters_and_prefers_its_own():
    sites = ["big"] * 50 + ["other"] * 50 + ["small"]
    fleet = [Candidate(id, site, offers_metrics=id != 0) for id, site in enumerate(sites)]
    chosen = {site: choose_exporters(reversed(fleet), site) for site in ("big", "other", "small", "dead")}
    assert chosen == {"big": [1, 2, 3], "other": [50, 51, 52], "small": [100, 1, 2], "dead": [1, 2, 3]}


async def test_instances_are_counted_by_datacenter_and_health():
    view = MemoryNode(5)
    view.change_member(5, datacenter="DC2")
    for number, status in enumerate(("warning", "critical", "critical", "passing"), 2):
        offer(view, number, status)
    view.add_remote("n4", None, maintenance_check(None, "upgrade"))
    expected = [("dc1", "warning"), ("dc1", "critical"), ("dc1", "maintenance"), ("dc2", "passing")]
    assert await counts(view) == dict.fromkeys(expected, 1)


@pytest.mark.parametrize("change", ["failure", "no capability", "no longer offered"])
async def test_next_agent_replaces_an_exporter(change):
    view = MemoryNode(5)
    offer(view, 5)
    for number in (2, 3, 4):
        view.change_member(number, capabilities=CAPABILITIES | EXPORTS_CATALOG)
        view.add_remote(f"n{number}", Service(METRICS_ID, AGENT_SERVICE))
    assert await counts(view) == {}
    if change == "failure":
        view.set_status(2, Status.FAILED)
    elif change == "no capability":
        view.change_member(2, capabilities=CAPABILITIES)
    else:
        view.remove_remote("n2", service_id=METRICS_ID)
    assert await counts(view) == {("dc1", "passing"): 1}


@pytest.mark.parametrize("is_in_catalog", [True, False])
async def test_dead_datacenter_is_critical_until_it_leaves(is_in_catalog):
    view = MemoryNode(3)
    view.change_member(3, datacenter="dc2")
    if is_in_catalog:
        offer(view, 3)
    view.node.history.earlier_services = {"n3": ["db"]}
    view.set_status(3, Status.FAILED)
    assert await counts(view) == {("dc2", "critical"): 1}
    assert [one.labels for one in await scrape(view, "shoal_member_failed")] == [{"member": "n3", "datacenter": "dc2"}]
    view.set_status(3, Status.LEFT)
    assert await counts(view) == {}
    assert [one.value for one in await scrape(view, "shoal_datacenter_live_members")] == [2, 0]


@pytest.mark.parametrize("state", ["cut off", "starting", "left"])
async def test_observer_in_doubt_exports_nothing(state):
    view = MemoryNode(3)
    offer(view, 2)
    if state == "cut off":
        lose(view, 2, 3)
    elif state == "starting":
        view.node.peer_feed.start(FirstSync.JOINING)
    else:
        view.set_status(1, Status.LEFT)
    assert await counts(view) == {}
    assert await scrape(view, "shoal_datacenter_live_members") == []


async def test_site_without_its_uplink_exports_only_itself():
    view = MemoryNode(3, datacenter="edge")
    lose(view, 2, 3)
    assert [one.labels for one in await scrape(view, "shoal_datacenter_live_members")] == [{"datacenter": "edge"}]


@pytest.mark.parametrize("more", [(), (Scope.SERVICE_READ,)])
async def test_services_need_their_scope(more):
    view = MemoryNode(2)
    offer(view, 2)
    headers = {"Authorization": f"Bearer {view.add_token(Scope.NODE_READ, *more)}"}
    text = (await fetch_app(make_app(view, acl=True), "GET", "/metrics", headers=headers)).text
    assert ('"db"' in text) == bool(more)
    assert f"shoal_exported_datacenters {len(more)}.0" in text


def test_large_gauge_is_written_in_steps_as_one_family():
    values = {f"a{odd}{number}": number for odd in ("", '"', "\n", "\\n", "%s") for number in range(200)}

    def gauges():
        return [LargeGauge("large", "Help.", ("name",), iter(values.items()))]

    (family,) = parse_openmetrics(finish(write_gauges(gauges())).decode() + "# EOF\n")
    assert {one.labels["name"]: one.value for one in family.samples} == values
    assert len(list(write_gauges(gauges()))) > 1


@pytest.mark.slow
@pytest.mark.parametrize("serve_http", [True, False])
async def test_embedded_node_is_a_candidate_only_with_http(tmp_path, serve_http):
    config = Config.local(name="n1", bind="127.0.0.1:0", http="127.0.0.1:0", data_dir=tmp_path)
    async with open_node(config, serve_http=serve_http) as node:
        assert bool(node.local.record.capabilities & EXPORTS_CATALOG) == serve_http
