"""asyncio programs on simulated machines behave as they do on real ones."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import threading
from contextlib import nullcontext, suppress

import pytest
import sniffio
import trio

import shoal
from shoal import aio
from shoal.testing import aio_cluster, simulate
from tests.support.programs import run

pytestmark = pytest.mark.slow


def run_simulated(program, duration_s=10):
    """Return what a program returns on a single machine."""
    results = []

    async def record(cluster):
        results.append(await program(cluster))

    async def script(sim):
        sim.run_asyncio(record)
        await trio.sleep(duration_s)

    simulate(script, 1)
    (result,) = results
    return result


def run_for_real(program):
    async def main():
        async with aio_cluster(1) as (cluster,):
            return await program(cluster)

    return asyncio.run(main())


def test_primitives_follow_the_simulated_clock():
    async def program(_):
        loop = asyncio.get_running_loop()
        began = loop.time()
        lock = asyncio.Lock()
        queue = asyncio.Queue(1)

        async def produce():
            async with lock:
                await asyncio.sleep(10)
                await queue.put(loop.time() - began)

        async with asyncio.TaskGroup() as group:
            group.create_task(produce())
            group.create_task(produce())
            times = [await queue.get(), await queue.get()]
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(30):
                await queue.get()
        return [*times, loop.time() - began]

    assert run_simulated(program, 60) == pytest.approx([10, 20, 50])


@pytest.mark.parametrize("runner", [run_simulated, pytest.param(run_for_real, marks=pytest.mark.end_to_end)])
def test_cluster_has_the_same_behavior_in_both_worlds(runner):
    async def program(cluster):
        assert type(cluster) is aio.Cluster
        assert sniffio.current_async_library() == "asyncio"
        changes = cluster.watch(kinds="service")
        await cluster.register("web", 80)
        assert isinstance(await anext(changes), aio.ServiceChange)
        assert len(await anext(cluster.watch_service("web"))) == 1
        with cluster.subscribe() as events, cluster.respond() as queries:
            await cluster.fire("deploy")
            assert (await anext(events)).name == "deploy"
            results = cluster.query("load")
            await (await anext(queries)).respond(b"low")
            assert [one.payload async for one in results if isinstance(one, aio.QueryResponse)] == [b"low"]
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(cluster.wait(members=2), 0.05)
        assert cluster.read(lambda node: node.config.name) == "n1"
        for mistake in (lambda _: cluster.read(id), lambda _: asyncio.get_running_loop()):
            with pytest.raises(RuntimeError):
                cluster.read(mistake)
        for mistake in (cluster.start, lambda: trio.sleep(1), lambda: cluster.ask(lambda _: cluster.instances("web"))):
            with pytest.raises(RuntimeError):
                await mistake()
        waiting = asyncio.create_task(cluster.wait(members=2))
        await asyncio.sleep(0.01)
        await cluster.close()
        with pytest.raises(shoal.NodeEnded):
            await waiting
        with pytest.raises(shoal.NodeEnded):
            cluster.members()
        await asyncio.sleep(0.01)
        return [change async for change in changes]

    assert runner(program) == []


@pytest.mark.parametrize(
    ("down", "up", "expected"),
    [
        ("crash", "start", ["began", "began"]),
        ("power_off", "start", ["began", "began"]),
        ("stop", "start", ["began", "cleaned up among 3", "began"]),
        ("leave", "start", ["began", "cleaned up among 3", "began"]),
        ("pause", "resume", ["began"]),
        ("pause crash", "start", ["began", "began"]),
    ],
)
def test_program_shares_the_fate_of_its_machine(down, up, expected):
    log = []
    ticks = []

    async def program(cluster):
        log.append("began")
        try:
            while True:
                await asyncio.sleep(1)
                ticks.append(cluster.local.name)
        finally:
            log.append("unwinding")
            await asyncio.sleep(1)
            await cluster.fire("goodbye")
            log[-1] = f"cleaned up among {len(cluster.members('alive'))}"

    async def script(sim):
        sim.run_asyncio(program, "n2")
        await trio.sleep(2.5)
        for step in down.split():
            await getattr(sim, step)("n2")
            await trio.sleep(10)
        assert len(ticks) == 2
        await getattr(sim, up)("n2")
        await trio.sleep(5)
        assert len(ticks) > 2
        assert log == expected

    simulate(script)


def test_closing_the_cluster_stops_the_node():
    async def script(sim):
        sim.run_asyncio(lambda cluster: cluster.close(), "n1")
        await trio.sleep(10)
        assert not sim["n1"].is_running

    (fault,) = simulate(script).faults
    assert (fault.declared_failed, fault.false_verdicts) == (1, 0)


def test_script_and_program_can_wake_each_other():
    async def script(sim):
        queue = asyncio.Queue()

        async def program(cluster):
            name = await queue.get()
            await cluster.ask(lambda _: sim.stop(name))

        sim.run_asyncio(program, "n1")
        await trio.sleep(1)
        queue.put_nowait("n1")
        await sim.wait_until(lambda: not sim["n1"].is_running, 5)

    simulate(script, 2)


async def bind_a_socket(_):
    with socket.socket() as opened:
        opened.bind(("127.0.0.1", 0))


@pytest.mark.parametrize(
    "use",
    [
        lambda _: asyncio.to_thread(print),
        lambda _: asyncio.start_server(print, "127.0.0.1", 0),
        lambda _: asyncio.open_unix_connection("no-such.sock"),
        lambda _: asyncio.create_subprocess_exec("true"),
        lambda _: asyncio.get_running_loop().getaddrinfo("127.0.0.1", 1),
        lambda _: asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, print),
        lambda _: threading.Thread(target=print).start(),
        lambda _: subprocess.run(["true"], check=True),
        lambda _: aio.Cluster(shoal.Config.local(bind="127.0.0.1:0"), is_temporary=True).start(),
        bind_a_socket,
    ],
)
def test_real_io_ends_the_run_even_if_the_program_retries(use):
    async def program(cluster):
        while True:
            with suppress(Exception):
                await use(cluster)
            await asyncio.sleep(1)

    with pytest.raises(shoal.InvalidRequest, match=r"(?s)cannot be simulated.*program on n1"):
        run_simulated(program)


def test_retry_without_a_pause_does_not_hang():
    async def program(_):
        while True:
            try:
                await asyncio.to_thread(print)
            except Exception, asyncio.CancelledError:
                continue

    with pytest.raises(shoal.InvalidRequest, match="cannot be simulated"):
        run_simulated(program)


@pytest.mark.parametrize("poll", [lambda _: asyncio.sleep(0), lambda cluster: cluster.instances("web")])
def test_busy_loop_lets_time_pass(poll):
    async def program(cluster):
        timer = asyncio.create_task(asyncio.sleep(0.3, "rang"))
        while not timer.done():
            await poll(cluster)
        return timer.result()

    assert run_simulated(program) == "rang"


@pytest.mark.parametrize("where", ["main", "group", "dropped task", "callback", "cleanup"])
def test_no_exception_goes_unnoticed(where):
    async def fail():
        raise ZeroDivisionError

    async def program(_):
        match where:
            case "main":
                await fail()
            case "group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(fail())
            case "dropped task":
                asyncio.create_task(fail())  # noqa: RUF006
            case "callback":
                asyncio.get_running_loop().call_later(1, divmod, 1, 0)
        try:
            await asyncio.Event().wait()
        finally:
            if where == "cleanup":
                await fail()

    with pytest.raises(ZeroDivisionError, match=r"(?s)program on n1.*seed=1"):
        run_simulated(program)


def test_failed_task_that_may_still_be_awaited_gives_a_warning():
    async def program(cluster):
        task = asyncio.create_task(cluster.heartbeat("unknown"))
        await asyncio.sleep(100)
        await task

    async def script(sim):
        sim.run_asyncio(program)
        await trio.sleep(1)

    with pytest.warns(RuntimeWarning, match="never awaited"):
        simulate(script, 1)


@pytest.mark.parametrize(
    ("cleanup", "status"), [("joined", "left"), ("close", "failed"), ("close_for_restart", "alive")]
)
def test_stopped_program_decides_what_the_others_see(cleanup, status):
    async def program(cluster):
        try:
            await asyncio.Event().wait()
        finally:
            await getattr(cluster, cleanup)()

    async def script(sim):
        sim.run_asyncio(program, "n1")
        await trio.sleep(1)
        await sim.stop("n1")
        await trio.sleep(8)
        return sim["n2"].node.member("n1").status

    assert simulate(script).value == status


@pytest.mark.parametrize("step", ["power_off", None])
def test_program_outlives_its_cluster_but_not_its_machine(step):
    async def program(cluster):
        await cluster.close()
        await asyncio.sleep(2)
        cluster.members()

    async def script(sim):
        sim.run_asyncio(program)
        await trio.sleep(1)
        if step:
            await sim.power_off("n1")
        await trio.sleep(5)

    with nullcontext() if step else pytest.raises(shoal.NodeEnded):
        simulate(script, 1)


def test_program_that_ends_early_is_reported():
    async def script(sim):
        sim.run_asyncio(lambda cluster: cluster.joined())
        await trio.sleep(1)

    assert "returned on n1" in str(simulate(script, 1))
    with pytest.raises(RuntimeError, match=r"sys\.exit"):
        run_simulated(lambda _: sys.exit(0))


def test_task_that_the_garbage_collector_would_destroy_is_reported():
    async def follow(cluster):
        await anext(cluster.watch())

    async def program(cluster):
        asyncio.create_task(follow(cluster))  # noqa: RUF006
        await asyncio.sleep(100)

    with pytest.raises(RuntimeError, match="destroyed"):
        run_simulated(program)


def test_program_that_ignores_cancellation_does_not_hang():
    async def program(_):
        while True:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(1)

    with pytest.raises(TimeoutError, match="canceled"):
        run_simulated(program)


def test_mixing_up_the_libraries_is_explained():
    with pytest.raises(RuntimeError, match="run_asyncio"):
        simulate(lambda _: asyncio.sleep(1), 1)
    with pytest.raises(RuntimeError, match=r"sim\.run\."):
        run_simulated(lambda _: trio.sleep(1))

    async def async_test():
        run_simulated(lambda _: asyncio.sleep(1))

    with pytest.raises(shoal.InvalidRequest, match="not async"):
        asyncio.run(async_test())


async def use_cluster_before_asyncio(cluster):
    await cluster.joined()
    assert cluster.local.is_local
    await asyncio.sleep(1)


@pytest.mark.parametrize(
    "program",
    [
        lambda _: asyncio.sleep(1),
        lambda _: asyncio.sleep(0),
        lambda _: asyncio.Future(),
        lambda _: asyncio.Queue().get(),
        lambda cluster: cluster.ask(lambda node: node.joined()),
        lambda cluster: cluster.close_for_restart(),
        use_cluster_before_asyncio,
    ],
)
def test_asyncio_program_under_trio_is_told_about_run_asyncio(program):
    async def script(sim):
        sim.run(program)
        await trio.sleep(1)

    with pytest.raises((RuntimeError, TypeError, AttributeError)) as raised:
        simulate(script, 1)
    assert "".join(raised.value.__notes__).count("run_asyncio") == 1


def test_bug_in_a_trio_program_is_not_blamed_on_asyncio():
    async def script(sim):
        sim.run(lambda node: node.no_such_method())
        await trio.sleep(1)

    with pytest.raises(AttributeError) as raised:
        simulate(script, 1)
    assert "run_asyncio" not in "".join(raised.value.__notes__)


REPLAYED = """
import asyncio, trio
from shoal.testing import simulate

async def script(sim):
    log = []

    async def follow(cluster, number):
        try:
            async for change in cluster.watch():
                log.append((sim.now, cluster.local.name, number, change.kind))
        finally:
            log.append(asyncio.current_task().get_name())

    async def program(cluster):
        done, _ = await asyncio.wait([asyncio.create_task(cluster.fire(name)) for name in "abcdef"])
        log.extend(task.result().name for task in done)
        async with asyncio.TaskGroup() as group:
            for number in range(6):
                group.create_task(follow(cluster, number))

    sim.run_asyncio(program)
    await trio.sleep(1)
    await sim.crash("n1")
    await sim.add()
    await sim.restart("n2", downtime=3)
    await trio.sleep(5)
    return log

for seed in (1, 2, 1):
    print(simulate(script, seed=seed, loss=0.05).value)
"""


@pytest.mark.end_to_end
def test_seed_replays_exactly_in_any_process():
    one, other = (run(sys.executable, "-c", REPLAYED, env=os.environ | {"PYTHONHASHSEED": salt}) for salt in "12")
    assert one.returncode == 0, one.stderr
    first, second, again = one.stdout.splitlines()
    assert first == again != second
    assert one.stdout == other.stdout
