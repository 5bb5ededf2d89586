"""Serving datagrams and timers in place of Trio's sleep, without waking Trio.

An idle node wakes two or three times a second: for another's ping, for the ack of its probe, and, if no ping came in
time to begin that, for its timer. Through tasks each of these costs a round of Trio's loop, a task switch or two, and
for a timer a cancelled scope: as much again as all that the node itself does. So the first node in a run of Trio hooks
into the loop right before it sleeps (`before_io_wait`), and sleeps there itself, on the UDP socket and on Trio's epoll
object together, and serves datagrams and timers on the spot. Everything else stays with Trio: the hook returns when one
of Trio's descriptors is ready (sockets, and the one that signals and threads write to), when a deadline of Trio's is
due, and when serving has done anything but send datagrams, as a task may wait for that.

While tasks run, the hook checks the socket and the clock once in each round of the loop: however many HTTP requests are
queued, the failure detector does not wait behind them.

If that is not possible (no epoll, a clock that is not the system's, Trio as a guest of another loop, a second node in
the same run, a Trio with other internals) tasks serve instead, with the same effect.
"""

import os
import select
from collections.abc import Callable, Sized
from dataclasses import dataclass

import trio

from shoal.node.process.inherited import close_in_children
from shoal.node.transport.driver import Driver
from shoal.node.transport.udp import DatagramSocket

EVENTS_MAX = 2
"""Descriptors that can be ready, the node's and Trio's: without a bound each poll allocates space for a thousand."""

_is_hooked: trio.lowlevel.RunVar[bool] = trio.lowlevel.RunVar("shoal-idle-loop", default=False)


async def serve(driver: Driver, datagrams: DatagramSocket) -> None:
    """Handle a node's datagrams and timers until cancelled."""
    loop = _trio_loop()
    if loop is None or _is_hooked.get():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(datagrams.receive_forever, driver.handle_datagram)
            nursery.start_soon(driver.run_timer)
        return
    with select.epoll() as epoll:
        epoll.register(loop.fileno, select.EPOLLIN)
        epoll.register(datagrams.fileno, select.EPOLLIN)
        hook = close_in_children(IdleLoop(driver, datagrams, epoll, loop))
        pid = os.getpid()
        _is_hooked.set(True)
        trio.lowlevel.add_instrument(hook)
        try:
            await hook.failed.wait()
        finally:
            _is_hooked.set(False)
            trio.lowlevel.remove_instrument(hook)
        if hook.error is not None and os.getpid() == pid:  # a forked child has nothing left to poll
            raise hook.error


@dataclass(frozen=True, slots=True)
class _Loop:
    """What is needed of Trio's loop, and has no public name."""

    fileno: int
    """Of its epoll object."""
    waiting_for_idle: Sized
    """Tasks that wait until all others are blocked: they count the loop's rounds without an event."""


def _trio_loop() -> _Loop | None:
    """Return the internals of Trio's loop; None if they differ or cannot be used. A test checks that they are found."""
    if not hasattr(select, "epoll"):
        return None
    try:
        runner = trio._core._run.GLOBAL_RUN_CONTEXT.runner
        if runner.is_guest or type(runner.clock).__name__ != "SystemClock":
            return None
        return _Loop(runner.io_manager._epoll.fileno(), runner.waiting_for_idle)
    except AttributeError:
        return None


class IdleLoop(trio.abc.Instrument):
    """Sleeps in place of Trio."""

    def __init__(self, driver: Driver, datagrams: DatagramSocket, epoll: "select.epoll", loop: _Loop) -> None:
        self._driver = driver
        self._datagrams = datagrams
        self._poll: Callable[[float, int], list[tuple[int, int]]] = epoll.poll
        self.fileno = epoll.fileno
        self._trio_fileno = loop.fileno
        self._waiting_for_idle = loop.waiting_for_idle
        self._wake = trio.lowlevel.current_trio_token().run_sync_soon
        self.failed = trio.Event()
        """Set when serving has raised `error`."""
        self.error: BaseException | None = None

    def before_io_wait(self, timeout: float) -> None:
        """Serve what is due, and sleep until Trio has something to do, `timeout` seconds at most."""
        if self.error is not None:
            return
        driver = self._driver
        driver.may_wake_tasks = False
        try:
            if timeout <= 0:
                self._serve(self._poll(0, EVENTS_MAX))
            elif self._waiting_for_idle:
                self._serve(self._poll(0, EVENTS_MAX))
                if driver.may_wake_tasks:
                    self._wake(_nothing, idempotent=True)
            elif self._sleep(driver.clock() + timeout):
                self._wake(_nothing, idempotent=True)  # time has passed, or a task can run: Trio must not sleep now
        except BaseException as error:  # also what a handler of signals raises: Trio would go on without this hook
            self.error = error
            self._wake(self.failed.set)

    def _sleep(self, until: float) -> bool:
        """Serve until Trio has something to do; return False if Trio's descriptors will wake it.

        They may not after serving has changed something: that may have ended the wait for the very one that was ready.
        """
        driver = self._driver
        while (now := driver.clock()) < until:
            ready = self._poll(max(0.0, min(until, driver.next_deadline) - now), EVENTS_MAX)
            self._serve(ready)
            if driver.may_wake_tasks:
                return True
            for fileno, _ in ready:
                if fileno == self._trio_fileno:
                    return False
        return True

    def _serve(self, ready: list[tuple[int, int]]) -> None:
        driver = self._driver
        for fileno, _ in ready:
            if fileno != self._trio_fileno:
                self._datagrams.receive(driver.handle_datagram, driver.clock())
        if driver.next_deadline <= driver.clock():
            driver.serve_timers()


def _nothing() -> None:
    pass
