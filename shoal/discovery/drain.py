"""Withdraws a server before SIGTERM makes it stop accepting connections.

With several workers, the supervisor or a busy worker keeps the listening socket open after the others have stopped.
A caller that still has the old list would connect, wait in the backlog, and then be reset.

So SIGTERM only starts a thread, which withdraws the services, pauses, and then has the main thread call the server's
handler. That handler may have been wrapped by any library, and this way it still runs as it expects to: once, in the
main thread, and as the installed handler.
"""

import os
import signal
import sys
import threading
import traceback
from asyncio import AbstractEventLoop
from collections.abc import Callable
from contextlib import suppress
from types import FrameType

from shoal.discovery.os_thread import Flag, start_thread

Handler = Callable[[int, FrameType | None], object]

DRAIN_S = 1.0
"""Enough for the withdrawal to reach the callers in other datacenters too."""
SERVER_MODULES = frozenset({"uvicorn.server", "uvicorn.lifespan.on", "gunicorn.arbiter"})
"""They define the servers' handlers, or are on the stack when a server starts the app with its handlers installed."""
EVENT_LOOP_PACKAGES = ("asyncio.", "uvloop.", "trio.")
"""An event loop learns of a signal through a wakeup descriptor, so delaying its handler would delay nothing."""


def drain_on_terminate(withdraw: Callable[[], None]) -> str | None:
    """Put `withdraw` and a pause before the handler of SIGTERM, if this process is uvicorn or gunicorn's master.

    Any other program's handler is left alone.

    Returns:
        None if the drain is in place, and otherwise the reason why it is not.
    """
    handler = signal.getsignal(signal.SIGTERM)
    if isinstance(handler, _Drain) and handler.pid == os.getpid():
        handler.withdrawals.append(withdraw)
        return None
    if threading.current_thread() is not threading.main_thread():
        return "the offer was not started in the main thread"
    if not callable(handler):
        return "no server handles SIGTERM in this process"
    if reason := why_handler_is_bypassed():
        return reason
    if _is_starting_worker():
        return "this gunicorn worker has yet to set its handler of SIGTERM"
    if SERVER_MODULES.isdisjoint(_modules_of(handler)) and not _is_called_by_server():
        return "the handler of SIGTERM is neither uvicorn's nor that of gunicorn's master"
    signal.signal(signal.SIGTERM, _Drain(handler, withdraw))
    return None


def why_handler_is_bypassed() -> str | None:
    """Return a reason if an event loop handles SIGTERM. Its handler replaces any drain that was installed earlier."""
    handler = signal.getsignal(signal.SIGTERM)
    if callable(handler) and any(module.startswith(EVENT_LOOP_PACKAGES) for module in _modules_of(handler)):
        return "the event loop handles SIGTERM"
    return None


def _modules_of(handler: Handler) -> set[str]:
    """Return the module that defines a handler and, for a method, those of its object's classes."""
    owner = getattr(handler, "__self__", None)
    return {str(getattr(one, "__module__", "")) for one in (handler, *type(owner).__mro__)}


def _is_called_by_server() -> bool:
    """Recognize a server by the call stack, because its handler may be hidden inside a library's.

    The search ends at gunicorn's innermost frame, since a worker also has the frames of its master.
    """
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        if module in SERVER_MODULES:
            return True
        if module.startswith("gunicorn."):
            break
    return False


def _is_starting_worker() -> bool:
    """Return whether the caller is gunicorn's `post_fork` hook, after which the worker replaces its master's handler.

    gunicorn's innermost frame is then the master's, although the process is not.
    """
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        if module.startswith("gunicorn."):
            master_pid = getattr(frame.f_locals.get("self"), "pid", None)
            return module == "gunicorn.arbiter" and master_pid != os.getpid()
    return False


class _Drain:
    """A handler of SIGTERM that delays another."""

    def __init__(self, stop_server: Handler, withdraw: Callable[[], None]) -> None:
        self.pid = os.getpid()
        self.withdrawals = [withdraw]
        self._stop_server = stop_server
        self._handler_afterwards = stop_server
        self._loop = _calling_loop()
        self._has_begun = False
        self._is_over = False

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if os.getpid() != self.pid:  # a new worker, which has yet to set its own handlers
            self._stop_server(number, frame)
        elif self._is_over:
            self._uninstall()
            self._stop_server(number, frame)
        elif not self._has_begun:  # systemd and a supervisor may both signal a worker
            self._begin()

    def _begin(self) -> None:
        self._has_begun = True
        installed = signal.getsignal(signal.SIGTERM)
        if callable(installed) and installed is not self:
            # A library has wrapped this handler. It has seen the signal, and might take a second one as an order to
            # exit at once, so it is taken out for now. That fails if it has called this handler from another thread.
            with suppress(ValueError):
                signal.signal(signal.SIGTERM, self)
                self._handler_afterwards = installed
        start_thread(self._drain, "shoal drain")

    def _uninstall(self) -> None:
        """Put the server's handler back. sse-starlette finds the server through it, to learn when to end streams."""
        is_installed = signal.getsignal(signal.SIGTERM) is self
        if is_installed:
            signal.signal(signal.SIGTERM, self._handler_afterwards)

    def _drain(self) -> None:
        installed = signal.getsignal(signal.SIGTERM)
        try:
            for withdraw in self.withdrawals:
                withdraw()
            Flag().wait(DRAIN_S)  # `time.sleep` may be patched
        finally:
            self._is_over = True
            # If the server has stopped meanwhile and removed its handler, the signal would kill the program.
            if signal.getsignal(signal.SIGTERM) is installed:
                self._resume()

    def _resume(self) -> None:
        """Call this handler in the main thread. A real signal would also reach the loop's own handler again."""
        if self._loop is None:
            os.kill(self.pid, signal.SIGTERM)
            return
        with suppress(RuntimeError):  # the loop has closed, so the server has stopped
            self._loop.call_soon_threadsafe(self, signal.SIGTERM, None)


def _calling_loop() -> AbstractEventLoop | None:
    """Return the event loop of the calling task, if there is one.

    A running loop is not enough. Under gevent, that of gunicorn's control socket seems to run in the main thread.
    """
    task = None
    if asyncio := sys.modules.get("asyncio"):
        with suppress(RuntimeError):  # no loop is running
            task = asyncio.current_task()
    return None if task is None else task.get_loop()
