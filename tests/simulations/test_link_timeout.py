"""With `link_timeout`, a dead host is known as soon as on one LAN, and a short outage of a link fails nobody."""

from statistics import median

import pytest
import trio

from shoal.api.facade.explain import explain
from shoal.testing import simulate
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

LINK_TIMEOUT_S = 30
HOST_S = 4
LAN_S = 10
"""The host timeout, and the time until a probe happens to reach the host."""


def run(script, sizes, *, seed=1, loss=0.02, link_timeout=LINK_TIMEOUT_S):
    """Run a script on datacenters that are 150 ms apart, once they have measured each other."""

    async def settled(sim):
        await trio.sleep(15)
        await script(sim)

    zones = {zone: {"datacenter": zone} for zone in sizes}
    return simulate(
        settled, sizes, seed=seed, latency="75ms", loss=loss, zone_settings=zones, link_timeout=link_timeout
    )


def statuses(observer):
    return {member.name: member.status.value for member in observer.node.engine.membership}


def outage(seconds):
    async def script(sim):
        await sim.split("b")
        await trio.sleep(seconds)
        await sim.heal()
        await trio.sleep(LINK_TIMEOUT_S)

    return script


SIZES = [{"a": 3, "b": 3}, {"a": 3, "b": 1}, {"a": 8, "b": 2, "c": 3}, *long_cases({"a": 30, "b": 30})]


@pytest.mark.parametrize("sizes", SIZES, ids=str)
def test_outage_of_25_s_fails_nobody(sizes):
    split, _ = run(outage(25), sizes).faults
    assert not split.declared_failed


def test_without_the_setting_an_outage_is_taken_for_dead_hosts():
    split, _ = run(outage(25), {"a": 3, "b": 3}, link_timeout=None).faults
    assert split.declared_failed == 6


@pytest.mark.parametrize("sizes", SIZES, ids=str)
def test_longer_outage_fails_the_other_side_after_the_link_timeout(sizes):
    result = run(outage(50), sizes)
    split, heal = result.faults
    assert LINK_TIMEOUT_S <= split.first_noticed <= split.last_noticed <= LINK_TIMEOUT_S + LAN_S
    assert heal.last_noticed is not None
    assert not result.false_verdicts


def power_off(dead, seconds):
    async def script(sim):
        await sim.power_off(*sim.machines("b")[:dead])
        await trio.sleep(seconds)

    return script


@pytest.mark.parametrize(
    ("sizes", "dead"), [({"a": 3, "b": 3}, 1), ({"a": 1, "b": 2}, 1), ({"a": 6, "b": 8, "c": 2}, 5)], ids=str
)
def test_dead_hosts_are_known_everywhere_as_soon_as_on_one_lan(sizes, dead):
    (fault,) = run(power_off(dead, LAN_S + 1), sizes).faults
    assert fault.last_noticed <= LAN_S
    assert fault.declared_failed == dead


@pytest.mark.long
def test_dead_rack_is_known_everywhere_as_soon_as_on_one_lan():
    """On one LAN too, a member now and then misses an accusation, and starts its own timeout only after a sync."""
    faults = [run(power_off(20, LAN_S + HOST_S), {"a": 40, "b": 40}, seed=seed).faults[0] for seed in (1, 2, 3)]
    assert all(fault.declared_failed == 20 and fault.last_noticed is not None for fault in faults)
    assert median(fault.last_noticed for fault in faults) <= LAN_S


@pytest.mark.parametrize(("step", "least_s", "most_s"), [("power_off", 30, 30 + LAN_S), ("crash", 3, 5)])
def test_lone_host_gets_the_link_timeout_unless_it_refuses_connections(step, least_s, most_s):
    async def script(sim):
        await getattr(sim, step)("b")
        await trio.sleep(most_s + 1)

    (fault,) = run(script, {"a": 3, "b": 1}).faults
    assert least_s <= fault.first_noticed <= fault.last_noticed <= most_s


@pytest.mark.parametrize("sizes", [{"a": 3, "b": 3}, {"a": 12, "b": 3}, {"a": 6, "b": 2}], ids=str)
def test_outage_does_not_delay_detection_at_home(sizes):
    async def script(sim):
        await sim.split("b")
        await trio.sleep(8)
        await sim.power_off("b1")
        assert await sim.wait_until(lambda: statuses(sim["b2"])["b1"] == "failed") <= LAN_S
        assert statuses(sim["a1"])["b1"] == "suspect"
        await sim.heal()
        assert await sim.wait_until(lambda: statuses(sim["a1"])["b1"] == "failed") <= LAN_S

    assert not run(script, sizes).false_verdicts


def test_node_that_restarts_during_an_outage_fails_nobody():
    async def script(sim):
        await sim["b1"].node.register("db", 5432)
        await trio.sleep(1)
        await sim.split("b")
        await trio.sleep(10)
        await sim.restart("a1")
        await trio.sleep(10)
        assert (await sim["a1"].dig("db.service.b.consul")).rcode == "NOERROR"
        await sim.heal()
        await trio.sleep(15)

    assert not any(fault.declared_failed for fault in run(script, {"a": 3, "b": 2}).faults)


def test_node_that_starts_after_a_remote_host_has_failed_never_lists_it():
    async def script(sim):
        await sim["b1"].node.register("db", 5432)
        await sim.leave("a1")
        await sim.power_off("b1")
        await trio.sleep(LAN_S)
        await sim.start("a1")
        await sim["a1"].node.join([f"{sim['a2'].address}:7946"])
        for _ in range(20):
            assert not (await sim["a1"].dig("db.service.b.consul")).records
            await trio.sleep(0.1)

    run(script, {"a": 3, "b": 3})


def test_explain_says_which_timeout_applied():
    async def script(sim):
        await sim.power_off("b1", "c")
        await trio.sleep(LINK_TIMEOUT_S + LAN_S)
        node = sim["a1"].node
        entries = {
            name: explain(node, node.member_list.get(node.member_list.find(name).id))["entries"]
            for name in ("b1", "c1")
        }
        assert any("not at fault" in entry["text"] for entry in entries["b1"])
        assert "host timeout of 4s" in entries["b1"][-1]["text"]
        assert "link timeout" in entries["c1"][-2]["text"]
        assert "host timeout" not in entries["c1"][-1]["text"]

    run(script, {"a": 2, "b": 2, "c": 1})


def test_suspicions_end_soon_after_the_link_is_back():
    async def script(sim):
        await sim.split("b")
        await trio.sleep(10)
        await sim.heal()
        await sim.wait_until(lambda: all({*statuses(one).values()} == {"alive"} for one in sim.machines()), timeout=6)

    split, _ = run(script, {"a": 8, "b": 8}).faults
    assert not split.declared_failed


def test_accusation_by_a_neighbor_just_before_an_outage_fails_nobody():
    async def script(sim):
        await sim.split("b1")
        await sim.wait_until(lambda: statuses(sim["a1"])["b1"] == "suspect")
        await sim.heal()
        await outage(20)(sim)

    assert not any(fault.declared_failed for fault in run(script, {"a": 2, "b": 5}).faults)


def test_link_that_loses_most_packets_fails_nobody_before_the_link_timeout():
    async def script(sim):
        await sim.link("a", "b", loss=0.8)
        await trio.sleep(25)
        await sim.link("a", "b", loss=0)
        await trio.sleep(15)

    assert not any(fault.declared_failed for fault in run(script, {"a": 4, "b": 4}).faults)
