"""A repeatable task order, pausing a process, and hiding the current task. Trio has no public interface for these."""

import gc
from collections.abc import Awaitable, Callable
from typing import Any

import trio
import trio.testing

from shoal.node.runtime.host import HOST, Host
from shoal.protocol.error import lone_error

ALLOCATIONS = 500_000
"""Allocations between garbage collections during a run. Most objects live as long as their node."""

_internals: Any = trio._core._run


def run_virtually[T](main: Callable[[], Awaitable[T]], seed: int) -> T:
    """Run on a virtual clock, with tasks in an order that depends only on the seed. A single error loses its group."""
    was_allowed, state = _internals._ALLOW_DETERMINISTIC_SCHEDULING, _internals._r.getstate()
    _internals._ALLOW_DETERMINISTIC_SCHEDULING = True
    _internals._r.seed(seed)
    thresholds = gc.get_threshold()
    gc.set_threshold(ALLOCATIONS)
    only: BaseException
    try:
        return trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0), instruments=[_HostInheritance()])
    except BaseExceptionGroup as group:
        only = lone_error(group)
    finally:
        gc.set_threshold(*thresholds)
        _internals._ALLOW_DETERMINISTIC_SCHEDULING = was_allowed
        _internals._r.setstate(state)
    raise only


def swap_current_task(task: trio.lowlevel.Task | None) -> trio.lowlevel.Task | None:
    """Set the task that Trio believes is running, and return the previous one. With None, awaiting Trio is an error."""
    context = vars(_internals.GLOBAL_RUN_CONTEXT)
    previous: trio.lowlevel.Task | None = context.pop("task", None)
    if task is not None:
        context["task"] = task
    return previous


class _HostInheritance(trio.abc.Instrument):
    """Gives a task the host of its nursery. Trio would give it the script's if the script calls a node directly."""

    def task_spawned(self, task: trio.lowlevel.Task) -> None:
        if task.parent_nursery is not None and (host := task.parent_nursery.parent_task.context.get(HOST)):
            task.context.run(HOST.set, host)


class Pause(trio.abc.Instrument):
    """Keeps the tasks of one host off the run queue until `end`. Create it while they are all blocked."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._held: list[trio.lowlevel.Task] = []
        self._run_queue = _internals.GLOBAL_RUN_CONTEXT.runner.runq
        trio.lowlevel.add_instrument(self)

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        if task.context.get(HOST) is self._host:
            self._run_queue.remove(task)
            self._held.append(task)

    def end(self) -> None:
        """Let the tasks run again."""
        trio.lowlevel.remove_instrument(self)
        self._run_queue.extend(self._held)
