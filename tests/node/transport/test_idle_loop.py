"""Serving in place of Trio's sleep: datagrams and timers are served, and Trio misses no event."""

import contextlib
import os
import select
import signal
import socket
import threading
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from shoal import Config, Node, open_node
from shoal.node.node import NodeEnded
from shoal.node.storage.key_file import write_key_file
from shoal.node.transport import idle_loop
from shoal.node.transport.idle_loop import IdleLoop
from shoal.node.transport.udp import DatagramSocket
from shoal.protocol.address import Address
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.timers import Timer
from tests.support.polling import until

pytestmark = pytest.mark.skipif(not hasattr(select, "epoll"), reason="epoll is Linux's")


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Return a directory with a key file."""
    write_key_file(tmp_path / "cluster.key")
    return tmp_path


@contextlib.asynccontextmanager
async def running(directory: Path, name: str, *seeds: str) -> AsyncIterator[Node]:
    """Run a node in this process."""
    key = directory / "cluster.key"
    config = Config.local(
        name=name,
        bind="127.0.0.1:0",
        http="off",
        log_level="error",
        data_dir=directory / name,
        key_file=key,
        join=seeds,
    )
    with trio.fail_after(20):
        async with open_node(config) as node:
            yield node


@contextlib.asynccontextmanager
async def pair(directory: Path) -> AsyncIterator[tuple[Node, Node]]:
    """Run two nodes that know each other."""
    async with running(directory, "n1") as first, running(directory, "n2", str(first.local.address)) as second:
        await until(lambda: len(first.members()) == len(second.members()) == 2, 10)
        yield first, second


def idle_loop_count() -> int:
    """Return the number of idle loops in this run."""
    instruments = trio._core._run.GLOBAL_RUN_CONTEXT.runner.instruments
    return sum(isinstance(one, IdleLoop) for one in instruments["_all"])


def slow_seven() -> int:
    """Return 7 after a while."""
    time.sleep(0.05)
    return 7


@pytest.mark.slow
def test_idle_loop_works_with_the_locked_trio(directory: Path) -> None:
    """With the locked version of Trio the first node uses the idle loop, and a second one in the run tasks."""

    async def main() -> tuple[int, int]:
        async with pair(directory) as nodes:
            await until(lambda: all(node.engine.counters.probes > 1 for node in nodes), 10)
            return idle_loop_count(), sum(node.engine.counters.probe_failures for node in nodes)

    assert trio.run(main) == (1, 0)


def test_mock_clock_falls_back_to_tasks(directory: Path) -> None:
    async def main() -> int:
        async with running(directory, "n1"):
            return idle_loop_count()

    assert trio.run(main, clock=MockClock(rate=1.0)) == 0


@pytest.mark.slow
def test_changed_trio_internals_fall_back_to_tasks(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idle_loop, "_trio_loop", lambda: None)

    async def main() -> tuple[int, int]:
        async with pair(directory) as (_, second):
            return idle_loop_count(), len(second.members())

    assert trio.run(main) == (0, 2)


@pytest.mark.slow
def test_other_tasks_wake_on_time(directory: Path) -> None:
    async def main() -> list[float]:
        async with running(directory, "n1"):
            late = []
            for _ in range(21):
                at = trio.current_time() + 0.03
                await trio.sleep_until(at)
                late.append(trio.current_time() - at)
            return sorted(late)

    assert trio.run(main)[10] < 0.03  # it would take minutes


@pytest.mark.slow
def test_wait_all_tasks_blocked_returns(directory: Path) -> None:
    async def main() -> int:
        async with running(directory, "n1"):
            await until(idle_loop_count, 10)
            for _ in range(20):
                await trio.testing.wait_all_tasks_blocked(0.005)
            return idle_loop_count()

    assert trio.run(main) == 1


@pytest.mark.slow
def test_threads_and_sockets_wake_trio(directory: Path) -> None:
    async def main() -> tuple[int, bytes]:
        async with running(directory, "n1"):
            value = await trio.to_thread.run_sync(slow_seven)
            left, right = socket.socketpair()
            with left, trio.socket.from_stdlib_socket(right) as receiver:
                threading.Timer(0.05, left.send, (b"x",)).start()
                return value, await receiver.recv(1)

    assert trio.run(main) == (7, b"x")


@pytest.mark.slow
def test_signals_wake_trio(directory: Path) -> None:
    async def main() -> int:
        async with running(directory, "n1"):
            with trio.open_signal_receiver(signal.SIGUSR1) as signals:
                threading.Timer(0.05, os.kill, (os.getpid(), signal.SIGUSR1)).start()
                return await anext(signals)

    assert trio.run(main) == signal.SIGUSR1


def test_interrupt_stops_an_idle_node(directory: Path) -> None:
    async def main() -> None:
        async with running(directory, "n1"):
            threading.Timer(0.05, os.kill, (os.getpid(), signal.SIGINT)).start()
            await trio.sleep_forever()

    with pytest.raises((KeyboardInterrupt, BaseExceptionGroup)) as caught:
        trio.run(main)
    assert isinstance(caught.value, KeyboardInterrupt) or caught.group_contains(KeyboardInterrupt)


def test_error_while_serving_stops_the_node(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An error in the engine stops the node, although Trio catches errors of instruments."""

    def fail(now: float) -> list[Effect]:
        raise LookupError("broken")

    async def main() -> None:
        async with running(directory, "n1") as node:
            await until(idle_loop_count, 10)
            monkeypatch.setattr(node.engine, "handle_timer", fail)
            node.engine.context.timers.arm(node.driver.now, Timer.GOSSIP)
            await trio.sleep_forever()

    with pytest.raises(NodeEnded) as ended:
        trio.run(main)
    assert isinstance(ended.value.__cause__, LookupError)


@pytest.mark.slow
def test_busy_tasks_do_not_delay_probes(directory: Path) -> None:
    async def main() -> tuple[int, int]:
        async with pair(directory) as (first, second):
            before, begun = first.engine.counters.probes, time.monotonic()
            while time.monotonic() - begun < 3.0:
                time.sleep(0.001)
                await trio.lowlevel.checkpoint()
            return first.engine.counters.probes - before, second.engine.counters.suspicions

    probes, suspicions = trio.run(main)
    assert (probes >= 2, suspicions) == (True, 0)


class Served:
    """What `idle_loop.serve` serves, without an engine: each datagram is passed to `handle`."""

    def __init__(self, handle: Callable[[bytes], None], datagrams) -> None:
        self.datagrams = datagrams
        self.clock = trio.current_time
        self.next_deadline = float("inf")
        self.may_wake_tasks = False
        self.handle = handle

    def handle_datagram(self, datagram: bytes) -> None:
        """Pass a datagram to a task."""
        self.may_wake_tasks = True
        self.handle(datagram)


@contextlib.asynccontextmanager
async def served(handle: Callable[[bytes], None]) -> AsyncIterator[DatagramSocket]:
    """Run an idle loop for one socket."""
    datagrams = DatagramSocket(Address("127.0.0.1", 0))
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(idle_loop.serve, Served(handle, datagrams))  # type: ignore[arg-type]
            await until(idle_loop_count, 10)
            yield datagrams
            nursery.cancel_scope.cancel()
    finally:
        datagrams.close()


def test_task_woken_by_a_datagram_runs_when_a_trio_socket_is_also_ready() -> None:
    async def main() -> bool:
        ended = trio.Event()
        left, right = socket.socketpair()
        scope = trio.CancelScope()

        async def wait() -> None:
            with scope:
                await trio.lowlevel.wait_readable(right)
            ended.set()

        with left, right, trio.move_on_after(3):
            async with served(lambda _: scope.cancel()) as datagrams, trio.open_nursery() as nursery:
                nursery.start_soon(wait)
                await trio.testing.wait_all_tasks_blocked()
                begun = trio.current_time()
                datagrams.send(b"x", datagrams.address)
                left.send(b"x")
                await ended.wait()
                return trio.current_time() - begun < 1
        return False

    assert trio.run(main)


def test_task_woken_by_a_datagram_runs_during_wait_all_tasks_blocked() -> None:
    async def main() -> float:
        woken = trio.Event()
        async with served(lambda _: woken.set()) as datagrams, trio.open_nursery() as nursery:
            nursery.start_soon(trio.testing.wait_all_tasks_blocked, 2.0)
            await trio.sleep(0)
            begun = trio.current_time()
            datagrams.send(b"x", datagrams.address)
            await woken.wait()
            nursery.cancel_scope.cancel()
            return trio.current_time() - begun

    assert trio.run(main) < 1


def test_exit_in_a_signal_handler_stops_an_idle_node(directory: Path) -> None:
    def leave(_number: int, _frame: object) -> None:
        raise SystemExit(3)

    async def main() -> None:
        async with running(directory, "n1"):
            await until(idle_loop_count, 10)
            threading.Timer(0.05, os.kill, (os.getpid(), signal.SIGUSR1)).start()
            await trio.sleep(3)

    before = signal.signal(signal.SIGUSR1, leave)
    try:
        with pytest.raises(BaseException) as caught:
            trio.run(main)
    finally:
        signal.signal(signal.SIGUSR1, before)
    wrong = caught.value
    assert isinstance(wrong, SystemExit) or (isinstance(wrong, BaseExceptionGroup) and wrong.subgroup(SystemExit))


def test_deadline_moved_by_a_datagram_is_honored() -> None:
    async def main() -> None:
        scope = trio.CancelScope()

        def move(_: bytes) -> None:
            scope.deadline = trio.current_time() + 0.01

        with trio.fail_after(10):
            async with served(move) as datagrams:
                threading.Timer(0.05, datagrams.send, (b"x", datagrams.address)).start()
                with scope:
                    await trio.sleep_forever()

    trio.run(main)
