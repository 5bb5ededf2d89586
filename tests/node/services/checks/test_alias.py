"""Alias checks over a real catalog: their status, and that they follow each change at once."""

from random import Random

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from shoal.node.services.checks.alias import Aliases, mirror
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.runner import CheckRunner
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from tests.shoal.agent.catalog_harness import CatalogHarness

PASSING, WARNING, CRITICAL = CheckStatus
WELL = CheckResult(PASSING, "All checks passing.")
BARE = CheckResult(PASSING, "No checks found.")


def alias(node: str = "", service: str = "") -> CheckDefinition:
    """Return a check that mirrors a service."""
    return CheckDefinition("alias", "alias", alias_node=node, alias_service=service)


def absent(service: str, node: str = "") -> CheckResult:
    """Return the result of an alias whose service does not exist."""
    return CheckResult(CRITICAL, f"Service {service} could not be found on node {node}")


def failing(id: str, status: CheckStatus = CRITICAL, output: str = "") -> CheckResult:
    """Return the result of an alias while a check fails."""
    return CheckResult(status, f'Aliased check "{id}" failing: {output}')


class Mirror:
    """A running alias, and its last result."""

    def __init__(self, harness: CatalogHarness) -> None:
        self.count = 0
        self.result: CheckResult | None = None
        self.runner = CheckRunner(self._take, Random(1))
        self.runner.aliases = Aliases(harness.catalog, harness.membership)

    def _take(self, id: str, result: CheckResult) -> None:
        assert id == "alias"
        self.count += 1
        self.result = result

    async def now(self) -> CheckResult | None:
        """Return the last result once no task has anything to do."""
        await wait_all_tasks_blocked()
        return self.result


@pytest.fixture
def harness() -> CatalogHarness:
    """Return a node n1 that lists n2, each with a service `web1`."""
    harness = CatalogHarness()
    harness.put_member(1, "n2")
    for who in (0, 1):
        harness.put_service(who, "web1", "web")
    return harness


async def test_alias_has_the_status_of_the_worst_check(
    harness: CatalogHarness, nursery: trio.Nursery, mock_clock: MockClock
) -> None:
    """An alias has the worst status of its service's checks and its node's, at once, and ignores all others."""
    mirror = Mirror(harness)
    mirror.runner.start(alias(service="web1"))
    nursery.start_soon(mirror.runner.run)
    assert await mirror.now() == BARE
    harness.put_check(0, "a", PASSING, "web1")
    assert await mirror.now() == WELL
    harness.put_check(0, "b", WARNING, "web1")
    assert await mirror.now() == failing("b", WARNING)
    harness.put_check(0, "a", CRITICAL, "web1")
    assert await mirror.now() == failing("a")
    harness.put_check(0, "a", PASSING, "web1")
    harness.put_check(0, "b", PASSING, "web1")
    assert await mirror.now() == WELL
    harness.put_check(0, "disk", CRITICAL)
    assert await mirror.now() == failing("disk")
    harness.put_check(0, "disk", PASSING)
    harness.put_service(0, "db", "db")
    harness.put_check(0, "c", CRITICAL, "db")
    harness.put_check(1, "d", CRITICAL, "web1")
    assert await mirror.now() == WELL


async def test_alias_follows_another_node(
    harness: CatalogHarness, nursery: trio.Nursery, mock_clock: MockClock
) -> None:
    """An alias of another node, named in any case, follows its services, its failure, its leave and its return."""
    mirror = Mirror(harness)
    nursery.start_soon(mirror.runner.run)
    await wait_all_tasks_blocked()
    mirror.runner.start(alias("N2", "web1"))
    assert await mirror.now() == WELL
    harness.put_check(1, "a", CRITICAL, "web1")
    assert await mirror.now() == failing("a")
    harness.remove_service(1, "web1")
    assert await mirror.now() == absent("web1", "N2")
    harness.put_service(1, "web1", "other")
    harness.put_check(1, "a", PASSING, "web1")
    assert await mirror.now() == WELL
    harness.fail(1)
    assert await mirror.now() == failing("Serf Health Status", output="Agent not live or unreachable")
    harness.put_member(1, "n2", leaves=True)
    assert await mirror.now() == absent("web1", "N2")
    harness.put_member(1, "n2")
    assert await mirror.now() == WELL


async def test_alias_of_an_unknown_node_or_service(
    harness: CatalogHarness, nursery: trio.Nursery, mock_clock: MockClock
) -> None:
    """An alias of an unknown node (at which Consul 1.8.7 terminates) or service follows it once it exists."""
    mirror = Mirror(harness)
    nursery.start_soon(mirror.runner.run)
    await wait_all_tasks_blocked()
    mirror.runner.start(alias("n3", "web1"))
    assert await mirror.now() == absent("web1", "n3")
    harness.put_member(2, "n3")
    assert await mirror.now() == absent("web1", "n3")
    harness.put_service(2, "web1", "web")
    assert await mirror.now() == WELL


async def test_node_alias_mirrors_only_node_checks(
    harness: CatalogHarness, nursery: trio.Nursery, mock_clock: MockClock
) -> None:
    mirror = Mirror(harness)
    mirror.runner.start(alias("n2"))
    nursery.start_soon(mirror.runner.run)
    harness.put_check(1, "a", CRITICAL, "web1")
    assert await mirror.now() == WELL
    harness.put_check(1, "disk", WARNING)
    assert await mirror.now() == failing("disk", WARNING)


async def test_stopped_alias_reports_nothing(
    harness: CatalogHarness, nursery: trio.Nursery, mock_clock: MockClock
) -> None:
    mirror = Mirror(harness)
    nursery.start_soon(mirror.runner.run)
    await wait_all_tasks_blocked()
    mirror.runner.start(alias(service="web1"))
    mirror.runner.start(alias(service="gone"))
    assert await mirror.now() == absent("gone")
    harness.put_check(0, "a", CRITICAL, "web1")
    assert await mirror.now() == absent("gone")
    mirror.runner.stop("alias")
    count = mirror.count
    harness.put_service(0, "gone", "gone")
    await wait_all_tasks_blocked()
    assert mirror.count == count


async def test_alias_registered_during_shutdown_is_not_run(harness: CatalogHarness) -> None:
    mirror = Mirror(harness)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mirror.runner.run)
        await wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    mirror.runner.start(alias(service="web1"))
    assert mirror.count == 0


def test_node_aliases_ignore_each_other() -> None:
    """Otherwise both would stay critical forever. Service aliases do count."""
    checks = [Check("other", "other", CRITICAL, kind=CheckKind.ALIAS), Check("a", "a", PASSING, service_id="web1")]
    assert mirror(alias(service="web1"), checks) == WELL
    checks.append(Check("b", "b", CRITICAL, service_id="web1", output="down", kind=CheckKind.ALIAS))
    assert mirror(alias(service="web1"), checks) == failing("b", output="down")


async def test_aliases_yield_to_other_tasks_between_updates(harness: CatalogHarness, nursery: trio.Nursery) -> None:
    results: list[CheckResult] = []
    runner = CheckRunner(lambda id, result: results.append(result), Random(1))
    runner.aliases = Aliases(harness.catalog, harness.membership)
    for number in range(20):
        runner.start(CheckDefinition(str(number), "alias", alias_node="n2", alias_service="web1"))
    nursery.start_soon(runner.run)
    await wait_all_tasks_blocked()
    results.clear()
    harness.put_check(1, "disk", CRITICAL)
    for _ in range(5):
        await trio.lowlevel.checkpoint()
    assert len(results) <= 5
    await wait_all_tasks_blocked()
    assert results == [failing("disk")] * 20
