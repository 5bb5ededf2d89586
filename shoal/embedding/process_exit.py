"""Stops the nodes that are still running when the process ends.

`atexit` is enough for an ordinary program. A pool worker never gets that far: it ends through `os._exit`, or its pool
terminates it with SIGTERM. So in a worker, the callbacks also run from the exit hooks of multiprocessing and billiard,
and from a SIGTERM handler unless the program has its own. The process still ends with the status it would have had.
"""

import atexit
import os
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import FrameType
from typing import Any

_callbacks: list[Callable[[], None]] = []
_importing_pid = os.getpid()


def register(callback: Callable[[], None]) -> None:
    """Call a function before this process ends. Forked children do not inherit the registration."""
    _callbacks.append(callback)
    atexit.register(callback)
    if _is_worker():
        for pool in filter(None, map(sys.modules.get, ("multiprocessing.util", "billiard.util"))):
            pool.Finalize(None, _run_callbacks, exitpriority=0)
        _replace_handler(signal.SIG_DFL, _terminate)
        _hook_billiard_worker()


def unregister(callback: Callable[[], None]) -> None:
    """Undo `register`. Calling this twice is safe."""
    atexit.unregister(callback)
    with suppress(ValueError):
        _callbacks.remove(callback)
    if not _callbacks:
        _replace_handler(_terminate, signal.SIG_DFL)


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


def _replace_handler(old: object, new: Callable[[int, FrameType | None], None] | signal.Handlers) -> None:
    if signal.getsignal(signal.SIGTERM) is old:
        with suppress(ValueError):  # only the main thread can set a handler
            signal.signal(signal.SIGTERM, new)


def _ignore_termination() -> None:
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # pools also terminate workers that are already exiting


def _run_callbacks() -> None:
    for callback in _callbacks.copy():
        _ignore_termination()
        callback()


def _terminate(number: int, _: FrameType | None) -> None:
    if signal.getsignal(number) is not _terminate:  # called by a later handler, which decides how the process ends
        return
    try:
        _run_callbacks()
    finally:
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)


def _reset_in_child() -> None:
    for callback in _callbacks.copy():
        unregister(callback)


os.register_at_fork(after_in_child=_reset_in_child)
