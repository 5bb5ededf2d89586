"""Handles datagrams and timers without waking Trio's scheduler.

An idle node wakes two or three times a second, for a ping, an ack or its probe timer. Going through tasks would double
the CPU cost of each wakeup. So the first node in a Trio run installs an instrument, and its `before_io_wait` hook
sleeps on both the UDP socket and Trio's epoll descriptor and handles datagrams and timers inline. The hook returns to
Trio when one of Trio's descriptors is ready, when a Trio deadline is due, or when an effect has woken a task.

When tasks are runnable, the hook polls the socket and the clock once per loop iteration. The failure detector therefore
never waits behind a queue of HTTP requests.

Ordinary tasks do the same work when the hook is unavailable: without epoll, with a mock clock, in guest mode, for a
second node in the same run, or if Trio's internals have changed.
"""

import os
import select
from collections.abc import Callable, Sized
from typing import NamedTuple

import trio

from shoal.node.process.inherited import close_in_children
from shoal.node.transport.driver import Driver

EVENTS_MAX = 2
"""Our socket and Trio's descriptor. Without a limit, each poll allocates space for a thousand events."""

_is_hooked: trio.lowlevel.RunVar[bool] = trio.lowlevel.RunVar("shoal-idle-loop", default=False)


async def serve(driver: Driver) -> None:
    """Handle a node's datagrams and timers until canceled."""
    loop = _trio_loop()
    if loop is None or _is_hooked.get():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(driver.datagrams.receive_forever, driver.handle_datagram)
            nursery.start_soon(driver.run_timer)
        return
    with select.epoll() as epoll:
        hook = close_in_children(IdleLoop(driver, epoll, loop))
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


class _TrioLoop(NamedTuple):
    """The internals of Trio that the hook reads."""

    fileno: int
    """Its epoll descriptor."""
    waiting_for_idle: Sized
    """Tasks in `wait_all_tasks_blocked`. Trio must do its own sleeping while there are any."""
    runnable: Sized
    next_deadline: Callable[[], float]


def _trio_loop() -> _TrioLoop | None:
    """Return Trio's internals, or None if they cannot be used. A test checks for them."""
    if not hasattr(select, "epoll"):
        return None
    try:
        runner = trio._core._run.GLOBAL_RUN_CONTEXT.runner
        if runner.is_guest or type(runner.clock).__name__ != "SystemClock":
            return None
        fileno = runner.io_manager._epoll.fileno()
        return _TrioLoop(fileno, runner.waiting_for_idle, runner.runq, runner.deadlines.next_deadline)
    except AttributeError:
        return None


class IdleLoop(trio.abc.Instrument):
    """The instrument that sleeps on behalf of Trio."""

    def __init__(self, driver: Driver, epoll: select.epoll, loop: _TrioLoop) -> None:
        epoll.register(loop.fileno, select.EPOLLIN)
        epoll.register(driver.datagrams.fileno, select.EPOLLIN)
        self._driver = driver
        self._poll: Callable[[float, int], list[tuple[int, int]]] = epoll.poll
        self.fileno = epoll.fileno
        self._trio_fileno = loop.fileno
        self._loop = loop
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
            elif self._loop.waiting_for_idle:
                self._serve(self._poll(0, EVENTS_MAX))
                if driver.may_wake_tasks:
                    self._wake(_nothing, idempotent=True)
            elif self._sleep(driver.clock() + timeout):
                self._wake(_nothing, idempotent=True)  # time has passed, or a task can run: Trio must not sleep now
        except BaseException as error:  # including KeyboardInterrupt: Trio would swallow it and disable the hook
            self.error = error
            self._wake(self.failed.set)

    def _sleep(self, until: float) -> bool:
        """Serve until Trio has work. Returns True if Trio must be woken explicitly.

        A ready descriptor is not enough after an effect, because the effect may have canceled the wait for it.
        """
        driver = self._driver
        while (now := driver.clock()) < until:
            ready = self._poll(max(0.0, min(until, driver.next_deadline) - now), EVENTS_MAX)
            self._serve(ready)
            if self._loop.runnable:
                return True
            if driver.may_wake_tasks:  # a handler may have moved the deadline of a cancel scope
                until = min(until, self._loop.next_deadline())
            for fileno, _ in ready:
                if fileno == self._trio_fileno:
                    return False
        return True

    def _serve(self, ready: list[tuple[int, int]]) -> None:
        driver = self._driver
        for fileno, _ in ready:
            if fileno != self._trio_fileno:
                driver.datagrams.receive(driver.handle_datagram, driver.clock())
        if driver.next_deadline <= driver.clock():
            driver.serve_timers()


def _nothing() -> None:
    pass
