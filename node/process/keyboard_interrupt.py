"""Keeps Ctrl-C out of the tasks of an embedded node.

Trio raises `KeyboardInterrupt` in whichever task is running. In one of the node's tasks it would be a crash, and the
program could no longer leave. For a protected task, Trio raises it in the main task instead.

Trio's public decorator protects one function, but not the tasks that it starts, some of which belong to libraries. So
this sets the flag that Trio keeps for each task. If that flag is ever gone, nothing is protected; a test checks for it.
"""

from contextlib import suppress
from weakref import WeakSet

import trio


class _Protector(trio.abc.Instrument):
    """Passes the protection on to new tasks."""

    def __init__(self) -> None:
        self._tasks: WeakSet[trio.lowlevel.Task] = WeakSet()

    def protect(self, task: trio.lowlevel.Task) -> None:
        self._tasks.add(task)
        with suppress(AttributeError):
            task._ki_protected = True
        for nursery in task.child_nurseries:
            for child in nursery.child_tasks:
                self.protect(child)

    def task_spawned(self, task: trio.lowlevel.Task) -> None:
        if task.parent_nursery is not None and task.parent_nursery.parent_task in self._tasks:
            self.protect(task)


_protector: trio.lowlevel.RunVar[_Protector | None] = trio.lowlevel.RunVar("shoal-keyboard-interrupt", default=None)


def protect_tasks(nursery: trio.Nursery) -> None:
    """Protect the task that owns a nursery, and all of its present and future descendants."""
    if (protector := _protector.get()) is None:
        protector = _Protector()
        _protector.set(protector)
        trio.lowlevel.add_instrument(protector)
    protector.protect(nursery.parent_task)
