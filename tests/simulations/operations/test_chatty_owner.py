"""An owner whose checks never stop changing still gets its deploys through, or says that it cannot."""

from functools import partial
from itertools import count

import pytest
import trio

from shoal.node.runtime.host import running_on
from shoal.node.services.inventory import CHECKS_MAX
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.swim.facts.pacer import OVERDRAFT_MAX
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.simulations.operations import simulate, simulated
from tests.simulations.operations.changes import (
    findings,
    heartbeat,
    in_ring_order,
    listed,
    listed_check,
    register,
    seconds_until,
    time_deploy,
)
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

CHECKS_EACH = 50
PROMPT_OUTPUT = {"check_update_interval": 0}
"""By default, the output of passing checks is published too rarely to be a load."""


@pytest.fixture
def rejected(monkeypatch):
    """Collect the facts that any receiver's rate limit rejects."""
    facts, spend = [], FactPublisher._spend

    def record(self, now, fact, budget):
        is_allowed = spend(self, now, fact, budget)
        if not is_allowed:
            facts.append(fact)
        return is_allowed

    monkeypatch.setattr(FactPublisher, "_spend", record)
    return facts


@pytest.fixture
def small_burst(monkeypatch):
    """Let an owner spend its burst in a minute instead of an hour."""
    monkeypatch.setattr("shoal.protocol.swim.facts.publisher.SYNCED_BURST", 1_024)


async def add_checks(machine, check_count):
    ids = [f"check-{number}" for number in range(check_count)]
    for first in range(0, check_count, CHECKS_EACH):
        checks = [{"id": id, "ttl": "24h", "status": "passing"} for id in ids[first : first + CHECKS_EACH]]
        await register(machine, "noisy", f"noisy-{first}", checks=checks)
    return ids


async def print_timestamps(machine, ids):
    while True:
        for id in ids:
            await heartbeat(machine, id, "passing", f"OK at {trio.current_time():.0f}")
        await trio.sleep(10)


def run_chatty_owner(check_count, duration_s, rejected):
    async def script(cluster):
        _, owner, reader = in_ring_order(cluster.machines)
        ids = await add_checks(owner, check_count)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(print_timestamps, owner, ids)
            await trio.sleep(duration_s)
            for _ in range(10):
                assert await time_deploy(owner, cluster.machines) <= 0.5
                await trio.sleep(3.3)
            assert await findings(reader) == {}
            nursery.cancel_scope.cancel()
        assert not rejected

        await heartbeat(owner, ids[-1], "critical", "down")
        assert await seconds_until(lambda: listed_check(reader, owner, ids[-1]).output == "down") <= 0.5
        # The manual's limits: a check's output can be held for 10 s, and then queues at 32 per probe interval of 5 s.
        await trio.sleep(10 + 5 * check_count / 32)
        assert all(listed_check(reader, owner, id).output == owner.node.services.check(id).output for id in ids)

    simulate(script, 3, profile="wan", **PROMPT_OUTPUT)


@pytest.mark.parametrize("check_count", [400, *long_cases(200)])
def test_changing_output_does_not_delay_deploys(small_burst, rejected, check_count):
    run_chatty_owner(check_count, 25_000 / (check_count - 64), rejected)


@pytest.mark.parametrize(("check_count", "duration_s"), long_cases((200, 5_400), (CHECKS_MAX, 150)))
def test_changing_output_does_not_delay_deploys_at_the_real_limits(rejected, check_count, duration_s):
    run_chatty_owner(check_count, duration_s, rejected)


@simulated(nodes=2, profile="wan", **PROMPT_OUTPUT)
async def test_status_notes_output_that_is_far_behind(cluster):
    owner, reader = cluster.machines
    ids = await add_checks(owner, 600)
    with trio.move_on_after(150):
        await print_timestamps(owner, ids)
    status = await reader.status()
    assert status["verdict"] == "healthy"
    assert any("output" in note and owner.name in note for note in status["notes"])


async def flap_checks(cluster, rejected):
    _, owner, reader = in_ring_order(cluster.machines)
    ids = await add_checks(owner, 200)
    await time_deploy(owner, cluster.machines)

    async def flap():
        for turn in count():
            for id in ids:
                await heartbeat(owner, id, "passing" if turn % 2 else "warning")
            await trio.sleep(2)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(flap)
        await trio.sleep(60)
        assert owner.name in (await findings(reader))["changes-delayed"]
        for _ in range(3):
            await time_deploy(owner, [])
            assert await seconds_until(lambda: not listed(reader, "app", owner), 20) > 20, "never empty"
        nursery.cancel_scope.cancel()
    await heartbeat(owner, ids[0], "critical")
    await trio.sleep(120)
    assert listed_check(reader, owner, ids[0]).status is CheckStatus.CRITICAL
    assert await time_deploy(owner, cluster.machines) <= 0.5
    assert not rejected
    assert "changes-delayed" not in await findings(reader)


def test_an_owner_that_cannot_keep_up_says_so(small_burst, rejected):
    simulate(partial(flap_checks, rejected=rejected), 3, profile="wan")


@pytest.mark.parametrize("source", ["raw value", "external check"])
def test_other_chatty_sources_do_not_delay_deploys(small_burst, rejected, source):
    async def script(cluster):
        _, owner, reader = in_ring_order(cluster.machines)

        async def publish(number):
            if source == "raw value":
                with running_on(owner.host):
                    owner.node.publish(b"app/counter", b"%d" % number)
                return
            check = {"CheckID": f"ping-{number % 200}", "Name": "ping", "Status": "passing", "Output": f"{number} ms"}
            body = {"Node": "printer", "Address": "10.9.9.9", "Check": check}
            assert (await owner.consul("/v1/catalog/register", "PUT", body)).status == 200

        async def chatter():
            for number in count():
                await publish(number)
                await trio.sleep(0.005)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(chatter)
            await trio.sleep(10)
            for _ in range(3):
                assert await time_deploy(owner, [reader]) <= 0.5
                await trio.sleep(0.5)
            nursery.cancel_scope.cancel()
        assert not rejected

    simulate(script, 3)


@simulated(nodes=2, profile="wan")
async def test_an_external_write_is_published_despite_a_backlog(cluster):
    owner, reader = cluster.machines
    allowance = owner.node.engine.facts.allowance
    allowance.spend(owner.node.driver.now, allowance.available(owner.node.driver.now))
    await add_checks(owner, 200)
    node = {"Node": "printer", "Address": "10.9.9.9"}
    check = {"Name": "ping", "ServiceID": "ipp", "Status": "passing"}
    for body in (node | {"Service": {"Service": "ipp"}}, node | {"Check": check}):
        assert (await owner.consul("/v1/catalog/register", "PUT", body)).status == 200
    await owner.leave()
    await trio.sleep(10)
    assert await reader.dig("ipp.service.consul") == ("NOERROR", ["10.9.9.9"])


@simulated(nodes=2)
async def test_external_writes_slow_down_before_a_receiver_would_drop_them(cluster):
    owner, _ = cluster.machines
    allowance = owner.node.engine.facts.allowance
    allowance.spend(owner.node.driver.now, allowance.available(owner.node.driver.now) + OVERDRAFT_MAX + 120)
    began = trio.current_time()
    assert (await owner.consul("/v1/catalog/register", "PUT", {"Node": "printer", "Address": "10.9.9.9"})).status == 200
    assert 2 <= trio.current_time() - began <= 2.5
