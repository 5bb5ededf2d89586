"""Adding machines, failing checks, and restarts with a downtime."""

import asyncio

import pytest
import trio

from shoal import InvalidRequest
from shoal.testing import simulate

pytestmark = pytest.mark.slow

TCP = {"tcp": "127.0.0.1:80", "interval": "2s"}


async def count_web(machine):
    return len((await machine.dig("web.service.consul")).records)


def test_added_machines_get_what_their_zone_has():
    started = []

    async def script(sim):
        def program(label):
            async def record(member):
                started.append(f"{label} on {member.local.name}")

            return record

        sim.run(program("all"))
        for target in ("a", "b", "b1"):
            sim.run_asyncio(program(target), target)
        await sim.link("a", "b", latency="50ms", jitter=0)
        await sim.split("b")
        await trio.sleep(15)
        started.clear()
        (new,) = await sim.add(zone="b")
        await trio.sleep(15)
        assert sorted(member.name for member in new.node.members("alive")) == ["b1", "b2"]
        assert new.node.config.tags == {"zone": "b"}
        await sim.heal()
        await trio.sleep(20)
        began = sim.now
        await new.node.send("a1", b"x")
        assert sim.now - began == pytest.approx(0.1, abs=0.001)

    result = simulate(script, {"a": 3, "b": 1}, zone_settings={"b": {"tags": {"zone": "b"}}})
    assert sorted(started) == ["all on b2", "b on b2"]
    assert result.faults[2].description == "add b2"
    assert result.faults[2].last_noticed is not None
    assert result.false_verdicts == 0


def test_failed_check_takes_its_intervals_and_agrees_with_dns():
    async def script(sim):
        async def is_listed(count):
            return all([await count_web(machine) == count for machine in sim.machines()])

        await sim["n1"].node.register("web", 80, check=TCP | {"failures_before_critical": 3})
        await trio.sleep(5)
        await sim.fail_check("web", "n1")
        dropped_s = await sim.wait_until(lambda: is_listed(0))
        await trio.sleep(10.5)
        await sim.pass_check("web", "n1")
        return dropped_s, await sim.wait_until(lambda: is_listed(1))

    result = simulate(script)
    assert 4 <= result.value[0] <= 6.2
    for fault, seconds in zip(result.faults, result.value, strict=True):
        assert (fault.last_noticed, fault.stale_lookups) == pytest.approx((seconds, seconds), abs=0.15)
        assert not fault.ongoing
    assert [fault.empty_lookups for fault in result.faults] == pytest.approx([10.5, result.value[1]], abs=0.2)


@pytest.mark.parametrize("check", [TCP, {"ttl": "5s"}])
def test_instance_stays_broken_through_heartbeats_and_a_restart(check):
    async def program(cluster):
        await cluster.register("web", 80, check=check)
        while "ttl" in check:
            await cluster.heartbeat("web")
            await asyncio.sleep(1)

    async def script(sim):
        sim.run_asyncio(program)
        counts = []
        for step in (lambda: sim.fail_check("web", "n1"), lambda: sim.restart("n1"), lambda: sim.pass_check("web")):
            await trio.sleep(4)
            await step()
            await trio.sleep(4)
            counts.append(await count_web(sim["n2"]))
        return counts

    assert simulate(script, 2).value == [1, 1, 2]


@pytest.mark.parametrize(("downtime", "failed"), [("5s", 0), (20, 1)])
def test_downtime_beyond_the_grace_period_gets_a_verdict(downtime, failed):
    async def script(sim):
        await sim.restart("n1", downtime=downtime)
        await trio.sleep(5)

    stop, start = simulate(script).faults
    assert start.at - stop.at >= 5
    assert stop.declared_failed == failed


def test_misuse_is_explained_and_changes_nothing():
    async def script(sim):
        await sim["a1"].node.register("web", 80)
        for mistake, message in [
            (sim.add, "one of a, b"),
            (lambda: sim.add(0, "a"), "positive"),
            (lambda: sim.add(249, "a"), "250"),
            (lambda: sim.fail_check("web"), "has no check"),
            (lambda: sim.fail_check("db"), "no running target"),
            (lambda: sim.pass_check("web"), "broken"),
            (lambda: sim.restart("a", downtime="soon"), "downtime"),
            (sim.run_services, "config="),
        ]:
            with pytest.raises(InvalidRequest, match=message):
                await mistake()
        assert len(sim.machines()) == 2

    assert simulate(script, {"a": 1, "b": 1}).faults == ()


@pytest.mark.parametrize("only_passing", [False, True])
def test_warnings_are_an_outage_if_dns_omits_them(only_passing):
    async def script(sim):
        node = sim["n1"].node
        await node.register("web", 80, check={"id": "ttl", "ttl": "1h", "status": "passing"})
        await trio.sleep(5)
        await node.heartbeat("web", "warning")
        await trio.sleep(10)
        return await count_web(sim["n2"])

    result = simulate(script, dns_only_passing=only_passing)
    assert result.value == (not only_passing)
    assert result.outages["web"] == pytest.approx(10 * only_passing, abs=0.3)


def test_dial_only_zone_is_behind_nat_and_needs_a_server():
    async def script(sim):
        await sim.add(zone="b")
        await trio.sleep(5)
        began = sim.now
        await sim["b1"].node.send("b3", b"x")
        assert sim.now - began == pytest.approx(0.2, abs=0.01), "both directions pass through the other zone"
        await sim.crash("a1")
        await trio.sleep(20)
        assert len(sim["b1"].node.members("alive")) == 4
        await sim.crash("a2")
        await trio.sleep(60)
        assert len(sim["b1"].node.members("alive")) == 1

    result = simulate(script, {"a": 2, "b": 2}, latency="50ms", jitter=0, zone_settings={"b": {"dial_only": True}})
    assert not result.false_verdicts
