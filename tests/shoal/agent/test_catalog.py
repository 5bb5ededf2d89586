"""A node's own services, as its registry and as the catalog list them."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.catalog.bounds import OUTPUT_SIZE_MAX
from shoal.protocol.catalog.check import SERF_HEALTH_ID, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from shoal.protocol.wire.message import Claim
from tests.protocol.wire.sample import HOME, author
from tests.shoal.agent.catalog_harness import CatalogHarness
from tests.support.work import count_lines

LONG = "o" * (OUTPUT_SIZE_MAX + 100)
WEB = Service(
    "web/1", "web", ("a", "b"), "10.0.0.1", 80, (("k", "v"),), True, (3, 2),
    (("lan", "10.1.0.1", 0), ("wan", "198.18.0.1", 81)),
)  # fmt: skip


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a node alone, with a service whose check has a long output."""
    async with bring_up(Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
        services = node.services
        await services.register_service(WEB, [CheckDefinition(id="up", ttl_s=60.0)], replace_checks=False, token_id="")
        await services.update_ttl("up", CheckStatus.WARNING, LONG)
        yield node


async def test_registry_and_catalog_agree_on_a_local_service_except_for_indexes(node: Node) -> None:
    services, catalog = node.services, CatalogView(node)
    local = catalog.node("n1")
    assert local is not None
    (held,) = catalog.services_of(local)
    assert services.services() == {"web/1": WEB}
    assert (services.service("web/1"), services.service("web")) == (WEB, None)
    assert held.value == WEB
    assert 0 < held.create_index <= held.modify_index
    assert list(catalog.instances("web")) == [(local, [held])]


async def test_local_check_shows_its_current_status_and_full_output(node: Node) -> None:
    """Only a prefix of the output is gossiped."""
    services, catalog = node.services, CatalogView(node)
    local = catalog.node("n1")
    assert local is not None
    serf, held = catalog.checks_of(local)
    assert (serf.check.id, serf.check.status) == (SERF_HEALTH_ID, CheckStatus.PASSING)
    assert held.check.output == LONG
    assert len(node.catalog.of(node.local.id).checks["up"].value.output) == OUTPUT_SIZE_MAX
    assert replace(held, create_index=0, modify_index=0) == catalog.local_checks()["up"]
    assert (held.service, held.service_name, held.check.type_name) == (WEB, "web", "ttl")
    await services.update_ttl("up", CheckStatus.WARNING, "less")
    assert catalog.checks_of(local)[1].check.output == "less"


async def test_maintenance_check_has_its_own_type(node: Node) -> None:
    """The type of a maintenance check is `maintenance`; serfHealth has none, and a user's check its own."""
    services, catalog = node.services, CatalogView(node)
    await services.set_maintenance(None, enabled=True, reason="", token_id="")
    await services.set_maintenance("web/1", enabled=True, reason="", token_id="")
    local = catalog.node("n1")
    assert local is not None
    wanted = {"_node_maintenance": "maintenance", "_service_maintenance:web/1": "maintenance", "up": "ttl"}
    assert {id: listed.check.type_name for id, listed in catalog.local_checks().items()} == wanted
    assert {listed.check.id: listed.check.type_name for listed in catalog.checks_of(local)} == {
        **wanted,
        SERF_HEALTH_ID: "",
    }


async def test_alias_check_mirrors_its_service_in_the_registry_and_the_catalog(node: Node) -> None:
    services, catalog = node.services, CatalogView(node)
    alias = CheckDefinition(name="of web", alias_service="web/1")
    watch = TopicWatch("service", "proxy")

    async def wait_for(status: CheckStatus) -> str:
        while (check := catalog.local_checks()["service:proxy"].check).status is not status:
            await catalog.wait(watch, catalog.index(watch))
        return check.output

    await services.register_service(Service("", "proxy"), [alias], replace_checks=False, token_id="")
    with trio.fail_after(30):
        assert (await wait_for(CheckStatus.WARNING)).startswith("Aliased check \"Service 'web' check\" failing: ooo")
        await services.update_ttl("up", CheckStatus.PASSING, "")
        assert await wait_for(CheckStatus.PASSING) == "All checks passing."
        await services.deregister_service("web/1")
        assert await wait_for(CheckStatus.CRITICAL) == "Service web/1 could not be found on node "
    assert catalog.local_checks()["service:proxy"].check.type_name == "alias"


def test_leader_lookup_does_not_scan_the_members() -> None:
    """Every response would pay for the scan."""
    harness = CatalogHarness()
    for index in range(10, 510):
        harness.membership.apply(0.0, Claim(author(index).record()))
    assert harness.view.has_leader()
    assert count_lines(harness.view.has_leader) < 20
    assert harness.view.leader("dc1") == str(HOME)
