"""The standard asyncio event loop, run in steps by a Trio task on the simulated clock.

An event loop waits in one place only: its selector. This one's selector stops the loop instead, and the Trio task then
sleeps for the timeout, or until a callback is scheduled. Tasks, timers and async generators are asyncio's own.

Sockets, threads and processes take real time, for which the simulated clock does not wait. They end the run with an
error, even if the program catches it.
"""

import asyncio
import selectors
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import cache, partialmethod
from itertools import count
from math import inf
from typing import Any, NoReturn
from weakref import WeakKeyDictionary

import sniffio
import trio

from shoal.node.runtime.host import current_host, new_rng
from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations.loop import swap_current_task

ITERATIONS_MAX = 1_000
ITERATIONS_PERIOD_S = 0.1
"""A loop gets `ITERATIONS_MAX` in this time. Otherwise one that polls with `sleep(0)` would stop the clock."""

SOCKET = "a socket"
LOOKUP = "a DNS lookup"
THREAD = "a thread (as in to_thread, run_in_executor or a second Cluster)"
PROCESS = "a subprocess"
AUDITED = {
    "socket.bind": SOCKET,
    "socket.connect": SOCKET,
    "socket.sendto": SOCKET,
    "socket.getaddrinfo": LOOKUP,
    "socket.gethostbyname": LOOKUP,
    "socket.gethostbyaddr": LOOKUP,
    "_thread.start_new_thread": THREAD,
    "_thread.start_joinable_thread": THREAD,
    "subprocess.Popen": PROCESS,
    "os.fork": PROCESS,
    "os.system": PROCESS,
}
"""The audit events of blocking calls, which bypass the loop."""


class _SeededHash:
    """Task groups and `asyncio.wait` keep futures in sets, whose order would otherwise follow memory addresses."""

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        self._hash: int = keywords["loop"].rng.getrandbits(60)
        super().__init__(*arguments, **keywords)

    def __hash__(self) -> int:
        return self._hash


class Future(_SeededHash, asyncio.Future[Any]):
    """A future of a simulated loop."""


class Task(_SeededHash, asyncio.Task[Any]):
    """A task of a simulated loop."""


class _Selector(selectors.SelectSelector):
    def __init__(self, on_select: Callable[[float], None]) -> None:
        super().__init__()
        self._on_select = on_select

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._on_select(inf if timeout is None else timeout)
        return []


class SimulatedLoop(asyncio.SelectorEventLoop):
    """The event loop of one program. Create it on the program's host."""

    def __init__(self, is_in_node: Callable[[], bool]) -> None:
        """`is_in_node` returns whether the caller would be in the node's thread on a real machine."""
        _watch_blocking_calls()
        self.rng = new_rng()
        self._is_in_node = is_in_node
        self._host = current_host()
        self._token = trio.lowlevel.current_trio_token()
        self._thread = threading.get_ident()
        self._task_numbers = count(1)
        self._tasks: WeakKeyDictionary[asyncio.Task[Any], None] = WeakKeyDictionary()
        self._error: BaseException | None = None
        self._idle = trio.CancelScope(deadline=-inf)
        """Canceled when the next step is due."""
        self._period_ends_at = -inf
        self._iterations_left = ITERATIONS_MAX
        super().__init__(_Selector(self._on_select))

    # --- for the Trio task ----------------------------------------------------------------------

    async def run_until(self, future: asyncio.Future[Any]) -> None:
        """Run the loop until a future is done. Raises the errors that `asyncio.run` would only log."""
        while not future.done():
            if self._iterations_left <= 0:
                await trio.sleep_until(self._period_ends_at)
            try:
                with self._idle:
                    await trio.sleep_forever()
            finally:
                self._idle = trio.CancelScope(deadline=-inf)
            await trio.lowlevel.checkpoint_if_cancelled()  # the process may have ended while it was paused
            self._step()
            self.raise_error()

    def take_unretrieved(self) -> list[BaseException]:
        """Return the exceptions that nobody has retrieved. asyncio reports them only once their task is garbage."""
        return [error for task in list(self._tasks) if task._log_traceback and (error := task.exception())]

    def raise_error(self) -> None:
        """Raise the first error that has been reported since the last call, if any."""
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _step(self) -> None:
        """Run until the loop would wait. As in production, the program cannot use Trio meanwhile."""
        if trio.current_time() >= self._period_ends_at:
            self._period_ends_at = trio.current_time() + ITERATIONS_PERIOD_S
            self._iterations_left = ITERATIONS_MAX
        task = swap_current_task(None)
        library, sniffio.thread_local.name = sniffio.thread_local.name, None
        try:
            self.run_forever()
        except SystemExit as exit:  # it would end the test without a failure
            raise RuntimeError(f"the program called sys.exit({exit.code!r})") from exit
        finally:
            sniffio.thread_local.name = library
            swap_current_task(task)

    def _on_select(self, timeout_s: float) -> None:
        self._iterations_left -= 1
        if timeout_s > 0 or self._iterations_left <= 0:
            self._idle.deadline = trio.current_time() + timeout_s
            super().stop()

    def _wake(self) -> None:
        if not self.is_running():
            self._idle.cancel()

    def _report(self, error: BaseException) -> None:
        """Make the Trio task raise an error. This is safe in a finalizer and in any thread."""
        if self._error is None:
            self._error = error
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(self._wake)

    # --- for asyncio ----------------------------------------------------------------------------

    def time(self) -> float:
        return self._host.uptime_s()

    def call_soon(self, callback: Any, *arguments: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        if not self._is_in_node():  # from there, only `call_soon_threadsafe` wakes a real loop
            self._wake()
        return super().call_soon(callback, *arguments, context=context)

    def call_at(self, when: float, callback: Any, *arguments: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        if not self._is_in_node():
            self._wake()
        return super().call_at(when, callback, *arguments, context=context)

    def call_soon_threadsafe(self, callback: Any, *arguments: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        if threading.get_ident() != self._thread:
            self.reject(THREAD)
        self._wake()
        return super().call_soon(callback, *arguments, context=context)

    def create_future(self) -> asyncio.Future[Any]:
        return Future(loop=self)

    def create_task(self, coro: Any, *, name: object = None, **options: Any) -> asyncio.Task[Any]:
        name = f"Task-{next(self._task_numbers)}" if name is None else name
        if self.get_task_factory() is not None:
            task = super().create_task(coro, name=name, **options)
        else:
            task = Task(coro, loop=self, name=name, **options)
        self._tasks[task] = None
        return task

    def set_task_factory(self, factory: Any) -> None:
        if factory is asyncio.eager_task_factory:
            factory = asyncio.create_eager_task_factory(Task)
        super().set_task_factory(factory)

    def stop(self) -> None:
        self._report(RuntimeError("Event loop stopped before Future completed."))  # as from `asyncio.run`

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        """End the run. A test that passes shows no log, so a background task would otherwise die unnoticed."""
        if not self.is_closed():
            error = context.get("exception") or RuntimeError(f"{context['message']} {context.get('task', '')}")
            error.add_note(f"asyncio would log: {context['message']}")
            self._report(error)

    def _reject_method(self, what: str, /, *_: object, **__: object) -> asyncio.Future[Any]:
        if self._error is None:
            self.reject(what)
        return self.create_future()  # makes a retry loop yield, whatever it catches

    def reject(self, what: str) -> NoReturn:
        """End the run, because the program has used something that cannot be simulated."""
        if self._error is not None:
            raise asyncio.CancelledError  # ends a retry loop that never yields
        error = InvalidRequest(
            f"{what} cannot be simulated: keep it outside the coroutine that you pass to run_asyncio, replace it "
            "with a fake, or test in real time with shoal.testing.aio_cluster"
        )
        self._report(error)
        raise error


_REJECTED_METHODS = {
    SOCKET: (
        "create_connection", "create_server", "create_unix_connection", "create_unix_server",
        "create_datagram_endpoint", "connect_accepted_socket", "sock_accept", "sock_connect", "sock_recv",
        "sock_recv_into", "sock_recvfrom", "sock_recvfrom_into", "sock_sendall", "sock_sendto", "sock_sendfile",
    ),
    "waiting for a file descriptor": ("add_reader", "add_writer", "connect_read_pipe", "connect_write_pipe"),
    "a signal handler": ("add_signal_handler",),
    LOOKUP: ("getaddrinfo", "getnameinfo"),
    THREAD: ("run_in_executor",),
    PROCESS: ("subprocess_exec", "subprocess_shell"),
}  # fmt: skip
for _what, _names in _REJECTED_METHODS.items():
    for _name in _names:
        setattr(SimulatedLoop, _name, partialmethod(SimulatedLoop._reject_method, _what))


@cache
def _watch_blocking_calls() -> None:
    """Install an audit hook, which cannot be removed. It ignores everything outside a simulated loop."""

    def audit(event: str, _: object) -> None:
        if event in AUDITED and isinstance(loop := asyncio._get_running_loop(), SimulatedLoop):
            loop.reject(AUDITED[event])

    sys.addaudithook(audit)
