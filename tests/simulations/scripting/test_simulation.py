"""What a script can do: programs, the network, failures and replays."""

import os
import sys
from contextlib import nullcontext

import pytest
import trio

from shoal import NodeEnded
from shoal.protocol.error import InvalidRequest
from shoal.simulations.scripting import progress
from shoal.testing import simulate
from tests.support.programs import run

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("size", [1, 2, 12])
def test_cluster_begins_formed_and_at_rest(size):
    async def script(sim):
        nodes = [machine.node for machine in sim.machines()]
        assert all(len(node.members("alive")) == size and not node.is_partial for node in nodes)
        assert len({node.membership.hash.digest for node in nodes}) == 1
        assert await nodes[0].instances("web") == []
        assert (await nodes[0].status())["verdict"] == "healthy"

    simulate(script, size)


def test_watch_connections_are_open_from_the_start():
    async def script(sim):
        await sim.crash("a1")
        await trio.sleep(5)
        members = [machine.node.member("a1") for machine in sim.machines() if machine.is_running]
        return sum(any(one.event == "watch-closed" for one in member.evidence) for member in members)

    assert simulate(script, {"a": 5, "b": 5}, latency="10ms").value >= 2


def test_whole_cluster_returns_from_its_disks():
    async def script(sim):
        await sim["n5"].node.register("web", 80)
        ids = {machine.node.local.id for machine in sim.machines()}
        await sim.power_off("n")
        await sim.start("n")
        assert len(await sim["n4"].node.instances("web")) == 1
        await sim.wait_until(lambda: {member.id for member in sim["n4"].node.members("alive")} == ids, 10)

    simulate(script, 5)


@pytest.mark.parametrize(
    ("down", "up", "starts"),
    [
        ("crash", "start", 2),
        ("power_off", "start", 2),
        ("stop", "start", 2),
        ("leave", "start", 2),
        ("pause", "resume", 1),
    ],
)
def test_program_stops_and_returns_with_its_machine(down, up, starts):
    nodes = []
    ticks = []

    async def program(node):
        nodes.append(node)
        while True:
            await trio.sleep(1)
            ticks.append(node.local.name)

    async def script(sim):
        sim.run(program, "n2")
        await trio.sleep(2.5)
        await getattr(sim, down)("n2")
        ticks.clear()
        await trio.sleep(60)
        assert not ticks
        await getattr(sim, up)("n2")
        await trio.sleep(20)

    result = simulate(script)
    assert set(ticks) == {"n2"}
    assert len(set(nodes)) == starts
    assert all(fault.last_noticed is not None for fault in result.faults), result
    assert result.false_verdicts == 0


def test_restart_of_a_zone_leaves_its_stopped_machine_alone():
    async def script(sim):
        await sim.crash("n1")
        await sim.restart("n")
        return [machine.is_running for machine in sim.machines()]

    assert simulate(script).value == [False, True, True]


@pytest.mark.parametrize(("step", "starts"), [("restart", 2), ("crash", 1), ("pause", 1)])
def test_program_acts_on_its_own_machine(step, starts):
    nodes = []

    async def script(sim):
        async def program(node):
            nodes.append(node)
            with pytest.raises(InvalidRequest, match="n1 is running"):
                await sim.start("n1")
            if len(nodes) == 1:
                await getattr(sim, step)("n1")
                pytest.fail("the program outlived its process")

        sim.run(program, "n1")
        await trio.sleep(5)

    simulate(script, 2)
    assert len(nodes) == starts


@pytest.mark.parametrize(("first", "second"), [("leave", "crash"), ("stop", "pause"), ("restart", "start")])
def test_steps_on_one_machine_take_turns(first, second):
    async def script(sim):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(getattr(sim, first), "n1")
            await trio.sleep(0.0001)
            with pytest.raises(InvalidRequest, match=f"cannot {second} n1"):
                await getattr(sim, second)("n1")

    simulate(script, 2)


def test_script_may_end_while_a_machine_is_paused():
    async def script(sim):
        await sim.pause("n1")
        sim.run(lambda _: trio.sleep_forever())

    assert len(simulate(script).faults) == 1


def test_latency_applies_between_zones():
    async def script(sim):
        async def round_trip(to):
            began = sim.now
            await sim["a1"].node.send(to, b"x")
            return sim.now - began

        assert await round_trip("a2") < 0.002
        assert await round_trip("b1") == pytest.approx(0.08, abs=0.001)
        await sim.link("a", "b", latency="10ms", jitter=0)
        assert await round_trip("b1") == pytest.approx(0.02, abs=0.001)

    simulate(script, {"a": 2, "b": 1}, latency="40ms", jitter=0)


def test_one_way_cut_drops_one_direction():
    async def script(sim):
        await sim.cut("n1", "n2", one_way=True)
        one, other = (machine.node for machine in sim.machines())
        await one.register("from-n1", 80)
        await other.register("from-n2", 80)
        await trio.sleep(1)
        assert await one.instances("from-n2")
        assert not await other.instances("from-n1")

    simulate(script, 2)


@pytest.mark.end_to_end
def test_check_that_would_dial_passes_without_dialing(closed_address):
    async def script(sim):
        await sim["n1"].node.register("web", 80, check={"tcp": closed_address, "interval": "1s"})
        await trio.sleep(5)
        return await sim["n2"].node.instances("web", passing=True)

    assert len(simulate(script).value) == 1


@pytest.mark.parametrize("in_program", [False, True])
def test_failure_propagates_with_its_seed(in_program):
    async def fail(_):
        await trio.sleep(1)
        raise ZeroDivisionError

    async def script(sim):
        sim.run(fail)  # on every machine at once
        await trio.sleep(5)

    with pytest.raises(ZeroDivisionError, match="seed=7"):
        simulate(script if in_program else fail, seed=7)


def test_program_that_keeps_the_node_of_an_earlier_start_fails_the_run():
    nodes = []

    async def program(node):
        nodes.append(node)
        nodes[0].snapshots()

    async def script(sim):
        sim.run(program, "n1")
        await trio.sleep(1)
        await sim.restart("n1")
        await trio.sleep(1)

    with pytest.raises(NodeEnded, match="program on n1"):
        simulate(script, 2)


@pytest.mark.parametrize("step", ["crash", "stop"])
def test_program_may_find_its_node_ended_as_it_unwinds(step):
    async def program(node):
        try:
            await trio.sleep_forever()
        finally:
            node.snapshots()

    async def script(sim):
        sim.run(program, "n1")
        await trio.sleep(1)
        await getattr(sim, step)("n1")
        await trio.sleep(1)

    simulate(script, 2)


@pytest.mark.parametrize("ending", ["return", "raise", "crash", "pause", "program"])
def test_program_may_leave_as_it_unwinds(ending):
    left = []

    async def program(node):
        try:
            await trio.sleep_forever()
        finally:
            with trio.CancelScope(shield=True):
                await node.leave()
            left.append(node.config.name)

    async def fail(_):
        raise ZeroDivisionError

    async def script(sim):
        sim.run(program, "n1")
        await trio.sleep(1)
        if ending == "raise":
            await fail(sim)
        elif ending == "program":
            sim.run(fail, "n2")
        elif ending != "return":
            await getattr(sim, ending)("n1")
        await trio.sleep(1)
        assert not sim["n2"].node.members("left")

    with pytest.raises(ZeroDivisionError) if ending in ("raise", "program") else nullcontext():
        simulate(script, 2)
    assert left == ["n1"]


@pytest.mark.parametrize(("step", "is_running"), [("start", True), ("stop", False), ("leave", False)])
def test_canceled_step_still_takes_effect(step, is_running):
    async def script(sim):
        if step == "start":
            await sim.crash("n1")
        with trio.move_on_after(0.0001):
            await getattr(sim, step)("n1")
        await trio.sleep(20)
        assert sim["n1"].is_running == is_running

    assert simulate(script).false_verdicts == 0


@pytest.mark.parametrize("step", ["restart", "leave"])
@pytest.mark.parametrize("delay_s", [0, 0.01, 0.1])
def test_failure_during_a_step_ends_the_run(step, delay_s):
    async def fail(_):
        await trio.sleep(delay_s)
        raise ZeroDivisionError

    async def script(sim):
        sim.run(fail, "n2")
        await getattr(sim, step)("n1")
        await trio.sleep(1)

    with pytest.raises(ZeroDivisionError):
        simulate(script, latency="20ms")


def test_long_run_shows_progress(monkeypatch, capsys):
    monkeypatch.setattr(progress, "QUIET_S", 0)
    monkeypatch.setattr(progress, "LOG_INTERVAL_S", 0)
    simulate(lambda _: trio.sleep(3), 1)
    assert "simulated 2 s" in capsys.readouterr().err


REPLAYED = """
import trio
from shoal.testing import simulate

async def script(sim):
    for machine in sim.machines():
        await machine.node.register("web", 80)
    await sim.crash(sim.random.choice(sim.machines("a")))
    await sim.split("b")
    await trio.sleep(20)
    await sim.heal()
    await sim.start("a")
    await trio.sleep(20)
    return [await machine.dig("web.service.consul") for machine in sim.machines()]

for seed in (1, 2, 1):
    result = simulate(script, {"a": 4, "b": 3}, seed=seed, latency="20ms", loss=0.05, dns_a_record_limit=2)
    print(result.faults, result.value)
"""


@pytest.mark.end_to_end
def test_seed_replays_exactly_in_any_process():
    one, other = (run(sys.executable, "-c", REPLAYED, env=os.environ | {"PYTHONHASHSEED": salt}) for salt in "12")
    assert one.returncode == 0, one.stderr
    first, second, again = one.stdout.splitlines()
    assert first == again != second
    assert one.stdout == other.stdout
