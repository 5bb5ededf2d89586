"""A simulated deploy ends and starts nodes as the real program would, and the result says how."""

import asyncio
import re

import pytest
import trio

import shoal
from shoal.ring import Ring
from shoal.testing import simulate

pytestmark = pytest.mark.slow

JOBS = [f"job {number}" for number in range(12)]
TEMPORARY = {"is_temporary": True, "seeds": ["n1", "n2"]}


async def serve(cluster):
    await cluster.register("web", 80)
    await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("handles_sigterm", "options", "ending", "status"),
    [
        (True, {}, "left", "left"),
        (True, TEMPORARY, "left", "left"),
        (False, {}, "exited without leaving", "failed"),
        (False, {"leave_on_terminate": True}, "left", "left"),
        (False, TEMPORARY, "left", "left"),
    ],
)
def test_stop_ends_a_program_as_sigterm_does(handles_sigterm, options, ending, status):
    cleanups = []

    async def program(cluster):
        try:
            await serve(cluster)
        finally:
            cleanups.append("ran")

    async def script(sim):
        sim.run_asyncio(program, "n1")
        name = sim["n1"].node.local.name
        await trio.sleep(2)
        await sim.stop("n1", handles_sigterm=handles_sigterm)
        await trio.sleep(10)
        assert bool(cleanups) == handles_sigterm
        return sim["n2"].node.member(name).status

    result = simulate(script, **options)
    (fault,) = result.faults
    assert result.value == status
    assert (fault.description, fault.handles_sigterm, fault.endings) == ("stop n1", handles_sigterm, {"n1": ending})
    assert fault.declared_failed == (status == "failed")
    assert (fault.last_noticed > 2) == (status == "failed")
    assert f"n1 {ending}" in str(result)
    assert hash(fault)


@pytest.mark.parametrize(
    ("cleanup", "ending"),
    [("close", "exited without leaving"), ("close_for_restart", "announced a restart"), ("__aexit__", "left")],
)
def test_result_reports_what_the_cleanup_did(cleanup, ending):
    async def program(cluster):
        try:
            await serve(cluster)
        finally:
            await getattr(cluster, cleanup)()

    async def script(sim):
        sim.run_asyncio(program, "n1")
        await trio.sleep(1)
        await sim.stop("n1", "n2")

    assert simulate(script).faults[0].endings == {"n1": ending, "n2": "announced a restart"}


def test_trio_program_without_a_handler_fails_in_a_restart():
    async def script(sim):
        sim.run(lambda _: trio.sleep_forever())
        await sim.restart("n1", downtime=10, handles_sigterm=False)
        await trio.sleep(5)

    stop, start = simulate(script).faults
    assert (stop.declared_failed, stop.endings) == (1, {"n1": "exited without leaving"})
    assert (start.handles_sigterm, start.endings) == (None, {})


@pytest.mark.parametrize(("step", "declared_failed"), [("stop", 0), ("crash", 1)])
def test_temporary_node_returns_as_another_member(step, declared_failed):
    async def script(sim):
        sim.run_asyncio(serve)
        await trio.sleep(2)
        old = sim["n3"].node.local
        await getattr(sim, step)("n3")
        await sim.start("n3")
        await trio.sleep(30)
        new = sim["n3"].node.local
        assert re.fullmatch("n3-[0-9a-f]{6}", new.name)
        assert new.name != old.name
        assert new.id != old.id
        assert sim["n3"].node.config.ephemeral
        assert len(await sim["n1"].node.instances("web", passing=True)) == 3

    result = simulate(script, **TEMPORARY)
    down, up = result.faults
    assert (down.declared_failed, up.declared_failed, result.false_verdicts) == (declared_failed, 0, 0)
    assert up.last_noticed < 2
    assert (down.stale_lookups + up.stale_lookups > 2) == (step == "crash")
    assert not any(fault.ongoing or fault.unmeasured for fault in result.faults)
    assert "temporary" in str(result)
    assert result.notes == ()


def test_added_machine_is_temporary_too():
    async def script(sim):
        (added,) = await sim.add()
        await trio.sleep(5)
        assert sim["n3"].node.member(added.node.local.name).is_live
        return added.node.local.name

    result = simulate(script, **TEMPORARY)
    assert result.value.startswith("n4-")
    assert result.faults[0].last_noticed < 2


@pytest.mark.parametrize(("seeds", "is_cut_off"), [(["n1"], True), ([], True), (["n1", "n2"], False), (["n"], False)])
def test_restarted_worker_without_a_seed_runs_every_job(seeds, is_cut_off):
    rounds_alone = []

    async def worker(cluster):
        await cluster.joined()
        await cluster.register("worker")
        while True:
            if all(Ring(cluster).owner(job).is_local for job in JOBS):
                rounds_alone.append(cluster.local.name)
            await asyncio.sleep(1)

    async def script(sim):
        sim.run_asyncio(worker)
        await trio.sleep(2)
        await sim.restart("n1")
        await trio.sleep(60)

    _, start = simulate(script, is_temporary=True, seeds=seeds).faults
    assert (len(rounds_alone) > 2) == is_cut_off
    assert (start.stale_lookups > 2) == is_cut_off


def test_result_says_when_the_simulator_chose_a_programs_seeds():
    async def script(sim):
        sim.run_asyncio(serve, "n1")
        await sim.restart("n1", "n2")

    assert "gave n1 running machines as seeds" in str(simulate(script))
    assert "as seeds" not in str(simulate(script, seeds=["n3"]))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"is_temporary": True}, "seeds"),
        ({"is_temporary": "yes", "seeds": []}, "is_temporary"),
        ({"seeds": 7}, "seeds"),
        ({"seeds": "n1"}, "seeds"),
        ({"seeds": ["n9"]}, "n9"),
    ],
)
def test_invalid_deployment_is_rejected(options, message):
    with pytest.raises(shoal.InvalidRequest, match=message):
        simulate(lambda _: trio.sleep(1), **options)
