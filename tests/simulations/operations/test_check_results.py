"""What readers, the log and the history learn of the results of checks."""

import logging

import pytest
import trio

from shoal.node.services.check_results import REASONS_MAX
from shoal.node.services.checks.result import CheckResult
from shoal.protocol.catalog.check import CheckStatus
from shoal.simulations.operations import simulated
from tests.simulations.operations.changes import findings, heartbeat, listed_check, register

pytestmark = pytest.mark.slow

SECRET = "hunter2"
HTTP = {"id": "c", "http": "http://10.0.0.1/health", "interval": "5s"}


def fail_with(machine, next_reason):
    async def perform(_):
        await trio.lowlevel.checkpoint()
        return CheckResult(CheckStatus.CRITICAL, f"{SECRET} at {trio.current_time()}", next_reason())

    machine.node.services._results._runner._perform = perform


async def history(machine, kind, id):
    """Return the entries about one subject, oldest first."""
    entries = (await machine.http(f"/v1/cluster/journal?kind={kind}")).json()["entries"]
    assert SECRET not in str(entries)
    return [one for one in reversed(entries) if one.get("id") == id]


async def reasons(machine, id="c"):
    return [(one.get("status"), one.get("reason")) for one in await history(machine, "check", id)]


def logged(caplog, text):
    return [record.getMessage() for record in caplog.records if text in record.getMessage()]


@simulated(nodes=2)
async def test_a_held_output_wakes_no_blocking_query(cluster):
    owner, reader = cluster.machines
    await register(owner, "app", "app", checks=[{"id": "c", "ttl": "1h"}])
    await heartbeat(owner, "c", "passing", "0")
    await trio.sleep(15)
    woken = []

    async def watch(machine, path):
        index = (await machine.consul(path)).headers["x-consul-index"]
        await machine.consul(f"{path}?index={index}&wait=10m")
        woken.append(path)

    async with trio.open_nursery() as nursery:
        for machine in cluster.machines:
            for path in ("service/app", "checks/app", "state/any", f"node/{owner.name}"):
                nursery.start_soon(watch, machine, f"/v1/health/{path}")
        for number in range(1, 28):
            await trio.sleep(10)
            await heartbeat(owner, "c", "passing", str(number))
        assert (woken, listed_check(reader, owner, "c").output) == ([], "0")
        assert (await owner.consul("/v1/agent/checks")).json()["c"]["Output"] == "27"
        assert await findings(reader) == {}
        assert not [note for note in (await reader.status())["notes"] if "output" in note]
        await trio.sleep(20)
        assert (len(woken), listed_check(reader, owner, "c").output) == (8, "27")


@pytest.mark.parametrize("has_sibling", [False, True])
@simulated(nodes=1)
async def test_the_log_and_the_history_say_why_a_service_was_removed(cluster, caplog, has_sibling):
    caplog.set_level(logging.INFO, "shoal")
    (owner,) = cluster.machines
    fail_with(owner, lambda: "HTTP 401")
    if has_sibling:
        await register(owner, "app", "sibling")
    await register(owner, "app", "app", checks=[HTTP | {"deregister_critical_service_after": "1m"}])
    await trio.sleep(100)
    assert await reasons(owner) == [("critical", None), ("critical", "HTTP 401"), (None, None)]
    assert (await history(owner, "service", "app"))[-1]["reason"] == "its check stayed critical: HTTP 401"
    first, removal = logged(caplog, "HTTP 401")
    assert (first.split()[0], removal.split()[0]) == ("check-critical", "deregistered")
    assert not logged(caplog, SECRET)
    bundle = str((await owner.http("/v1/cluster/debug")).json())
    assert "HTTP 401" not in bundle, "a reason can quote a URL"

    await register(owner, "app", "app")
    await trio.sleep(1)
    await owner.node.deregister("app")
    await trio.sleep(1)
    assert "reason" not in (await history(owner, "service", "app"))[-1]


@simulated(nodes=1)
async def test_a_check_that_keeps_failing_records_only_a_few_reasons(cluster, caplog):
    (owner,) = cluster.machines
    numbers = iter(range(1_000))
    fail_with(owner, lambda: f"error {next(numbers) // 2}")
    for _ in range(10):
        await register(owner, "app", "app", checks=[HTTP])
        await trio.sleep(10)
    assert (await reasons(owner))[1:] == [("critical", f"error {number}") for number in range(REASONS_MAX)]
    assert len(logged(caplog, "check-critical")) == REASONS_MAX


@simulated(nodes=2)
async def test_reports_expiry_and_aliases_have_reasons(cluster, caplog):
    caplog.set_level(logging.INFO, "shoal")
    owner, other = cluster.machines
    await register(owner, "app", "app", checks=[{"id": "c", "name": "beat", "ttl": "10s", "status": "passing"}])
    await register(owner, "proxy", "proxy", checks=[{"id": "alias", "alias_service": "app"}])
    for status in ("warning", "passing"):
        await trio.sleep(1)
        await heartbeat(owner, "c", status, SECRET)
    await trio.sleep(15)
    assert (await reasons(owner))[1:] == [
        ("warning", "reported by the application"),
        ("passing", None),
        ("critical", "TTL of 10s expired"),
    ]
    assert (await reasons(owner, "alias"))[-1] == ("critical", 'aliased check "beat" is critical')
    assert (await reasons(other))[-1] == ("critical", None)
    assert logged(caplog, "TTL of 10s expired")
    assert not logged(caplog, SECRET)
