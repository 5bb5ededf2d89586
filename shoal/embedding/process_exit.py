"""Lets the nodes that are still running leave when the process ends.

`atexit` is enough for an ordinary exit. A pool worker never gets that far, because it ends through `os._exit`, so the
callbacks also run from the exit hooks of multiprocessing and billiard.

SIGTERM ends a process without any of those. While a node wants to leave on that signal, this module handles it, unless
the program does. After the leave, the signal ends the process as it would have.
"""

import _signal  # type: ignore[import-not-found]
import atexit
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from types import FrameType
from typing import Any, NoReturn

import trio

LEAVE_LONGEST_S = 6.0
"""How long an exiting program waits for its leave, which itself takes at most 5 s."""

_callbacks: dict[Callable[[], None], bool] = {}
"""What to call before the process ends, and whether to call it on SIGTERM too."""
_trio_leaves: dict[Callable[[], None], threading.Event] = {}
"""What starts a leave on a Trio loop, with the event that is set when it is over."""
_importing_pid = os.getpid()
_owning_pid = _importing_pid
"""The process to which the callbacks and leaves belong."""

_log = logging.getLogger("shoal.node")


def register(callback: Callable[[], None], *, on_terminate: bool = False) -> None:
    """Call a function before this process exits. Forked children do not inherit the registration.

    With `on_terminate`, it is also called on SIGTERM. That always holds in a worker, since pools stop them that way.
    """
    is_worker = _is_worker()
    _callbacks[callback] = on_terminate or is_worker
    atexit.register(callback)
    if is_worker:
        for pool in filter(None, map(sys.modules.get, ("multiprocessing.util", "billiard.util"))):
            pool.Finalize(None, _run_callbacks, exitpriority=0)
        _hook_billiard_worker()
    if _callbacks[callback]:
        _handle_termination()


def unregister(callback: Callable[[], None]) -> None:
    """Undo `register`. Calling this twice is safe."""
    atexit.unregister(callback)
    _callbacks.pop(callback, None)
    _release_termination()


@contextmanager
def leave_on_terminate(nursery: trio.Nursery, leave: Callable[[Callable[[], None]], Awaitable[None]]) -> Iterator[None]:
    """While the block runs, delay the effect of SIGTERM until `leave` has run in a nursery of the current Trio loop.

    `leave` gets a function to call as soon as the members have been told. The last such call ends the process.
    """
    token = trio.lowlevel.current_trio_token()
    is_over = threading.Event()

    def finish() -> None:
        is_over.set()
        if all(event.is_set() for event in _trio_leaves.copy().values()):
            _die()

    async def run() -> None:
        try:
            await leave(finish)
        finally:
            finish()

    def start() -> None:
        try:
            nursery.start_soon(run)
        except RuntimeError:  # the node has just stopped
            is_over.set()

    def begin() -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(start)

    _trio_leaves[begin] = is_over
    _handle_termination()
    try:
        yield
    finally:
        is_over.set()
        _trio_leaves.pop(begin, None)
        _release_termination()


class _SeemsDefault(int):
    """A handler that `signal.getsignal` and `signal.signal` report as `SIG_DFL`, because it equals that.

    Programs install their own handler only if there is none, or call the previous one in place of exiting. To them, the
    signal must still have its default effect, which is to end the process.
    """

    def __call__(self, number: int, frame: FrameType | None) -> None:
        _terminate(number, frame)


_HANDLER = _SeemsDefault(signal.SIG_DFL)


def _handle_termination() -> None:
    if _signal.getsignal(signal.SIGTERM) is _HANDLER or signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL:
        return
    # Pools and uvicorn put the handler aside for a while. They can restore only a plain one.
    is_put_aside = _is_worker() or "uvicorn" in sys.modules
    try:
        _signal.signal(signal.SIGTERM, _terminate if is_put_aside else _HANDLER)  # `signal.signal` would convert it
    except ValueError:
        _log.warning("this node cannot leave on SIGTERM, because it was not started in the main thread")


def _release_termination() -> None:
    is_needed = _trio_leaves or any(_callbacks.copy().values())
    if not is_needed and _is_handling():
        with suppress(ValueError):  # only the main thread can set a handler
            signal.signal(signal.SIGTERM, signal.SIG_DFL)


def _is_handling() -> bool:
    handler: object = _signal.getsignal(signal.SIGTERM)
    return handler is _HANDLER or handler is _terminate


def _is_worker() -> bool:
    """Return whether this process was forked, or was started by multiprocessing or by Celery's billiard."""
    modules = filter(None, map(sys.modules.get, ("multiprocessing.process", "billiard.process")))
    processes = (module.current_process() for module in modules)
    is_spawned = any(getattr(one, "_parent_pid", None) or hasattr(one, "_inheriting") for one in processes)
    return is_spawned or os.getpid() != _importing_pid


def _hook_billiard_worker() -> None:
    """Stop the nodes before a billiard worker reports its exit: the pool answers that report with a fatal SIGTERM."""
    module = sys.modules.get("billiard.process")
    worker: Any = module and getattr(module.current_process(), "_target", None)
    if hasattr(worker, "on_exit") and getattr(worker.on_exit, "func", None) is not _on_worker_exit:
        worker.on_exit = partial(_on_worker_exit, worker.on_exit)


def _on_worker_exit(original: Callable[[int, int], None] | None, pid: int, status: int) -> None:
    _ignore_termination()
    try:
        if original is not None:  # Celery's worker_process_shutdown handlers, which may still use the cluster
            original(pid, status)
    finally:
        _run_callbacks()


def _ignore_termination() -> None:
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # pools also terminate workers that are already exiting


def _run_callbacks(*, is_signal: bool = False) -> None:
    _reset_in_child()
    for callback, on_terminate in _callbacks.copy().items():
        if on_terminate or not is_signal:
            _ignore_termination()
            callback()


def _terminate(number: int, _: FrameType | None) -> None:
    if not _is_handling():  # called by a later handler, which decides how the process ends
        return
    _reset_in_child()
    leaves = _trio_leaves.copy()
    try:
        _run_callbacks(is_signal=True)
    finally:
        signal.signal(number, signal.SIG_DFL)
        if not leaves:
            _die()
        for begin in leaves:
            begin()
        # This handler has probably interrupted the loop that has to run them, and the program may be blocking it.
        with suppress(RuntimeError):  # no thread can be started: the end of the leave still ends the process
            threading.Thread(target=_die_after, args=(leaves.values(),), name="shoal SIGTERM").start()


def _die_after(leaves: Iterable[threading.Event]) -> NoReturn:
    deadline = time.monotonic() + LEAVE_LONGEST_S
    for is_over in leaves:
        is_over.wait(max(0.0, deadline - time.monotonic()))
    _die()


def _die() -> NoReturn:
    signal.raise_signal(signal.SIGTERM)
    os._exit(128 + signal.SIGTERM)  # the first process of a container survives that, but its nodes are gone


def _reset_in_child() -> None:
    """Forget what a forked child has inherited. A signal can arrive before the fork's hooks have finished."""
    global _owning_pid  # noqa: PLW0603
    if _owning_pid == os.getpid():
        return
    _trio_leaves.clear()
    for callback in _callbacks.copy():
        unregister(callback)
    _release_termination()
    _owning_pid = os.getpid()


os.register_at_fork(after_in_child=_reset_in_child)
