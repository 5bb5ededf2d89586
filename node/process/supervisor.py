"""Decides which internal errors end a node, and contains the others.

The *core* is the engine, the driver that performs its effects, and the state database. An error there may have left a
change half applied, which is worse than a restart, so it ends the node. That also holds if a consumer made the call.

Every other part only consumes: history, handlers, metrics, listeners, renewals and so on. All nodes feed these parts
the same input, so a bug that ended one node would end the whole cluster. Their errors are logged and counted instead:

    guard       a callback; the next subscriber is still called
    contain     a block, such as one request; the code after it still runs
    supervise   a long-running task, which is restarted with backoff

Nothing else in a node should catch `Exception`.
"""

import logging
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Final, ParamSpec

import trio

from shoal.node.process.lifetime import NodeEnded
from shoal.node.runtime.host import wall_time
from shoal.protocol.error import lone_error

P = ParamSpec("P")

RESTART_MIN_S = 0.1
RESTART_MAX_S = 60.0
"""The delay before a restart doubles up to this. A task that has run for this long starts over at the minimum."""

CORE_MODULES: Final = frozenset(
    {
        "shoal.protocol.swim.engine",
        "shoal.node.transport.driver",
        "shoal.node.storage.state",
        "shoal.node.storage.store",
    }
)
"""The entry points of the core. An error belongs to the core if its traceback passes through one of them."""

MESSAGE: Final = "internal error in %s: the node keeps running, but please report this bug"

OBSERVERS: list[Callable[[str, BaseException], None]] = []
"""Called with the part and the error, for every node of this process. Tests and simulations use this to fail."""

_log = logging.getLogger("shoal.node")


@dataclass(frozen=True, slots=True)
class PartErrors:
    """The contained errors of one part since the node started."""

    count: int
    last_type: str
    """The class of the latest. Its message may quote a secret, so only the log has that."""
    last_at: float
    """In Unix time."""


class Supervisor:
    """Contains the errors of one node's consumers.

    Attributes:
        errors: By the name of the part, such as `journal.recorder`. The source code bounds the number of names.
    """

    def __init__(self) -> None:
        self.errors: dict[str, PartErrors] = {}
        self._core_error: BaseException | None = None
        self._has_core_error = trio.Event()

    def guard(self, callback: Callable[P, object]) -> Callable[P, None]:
        """Return a function that calls `callback` and contains its errors."""

        def guarded(*arguments: P.args, **keywords: P.kwargs) -> None:
            try:
                callback(*arguments, **keywords)
            except Exception as error:
                self._handle(part_of(callback), error)

        return guarded

    @contextmanager
    def contain(self, module: str) -> Iterator[None]:
        """Contain the errors of a block. `module` is the caller's `__name__`. A cancellation passes through."""
        try:
            yield
        except* Exception as group:
            self._handle(_name_part(module), lone_error(group))

    async def supervise(self, task: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """Run a task until it returns, and restart it after each error."""
        delay_s = RESTART_MIN_S
        while True:
            started_at = trio.current_time()
            with self.contain(_module_of(task)):
                await task(*arguments)
                return
            if trio.current_time() - started_at >= RESTART_MAX_S:
                delay_s = RESTART_MIN_S
            await trio.sleep(delay_s)
            delay_s = min(2 * delay_s, RESTART_MAX_S)

    def start(self, nursery: trio.Nursery, task: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """Like `nursery.start_soon`, under `supervise`."""
        nursery.start_soon(self.supervise, task, *arguments, name=task)

    async def run(self) -> None:
        """Raise the first error of the core that a consumer has run into. This must be one of the node's tasks."""
        await self._has_core_error.wait()
        assert self._core_error is not None
        raise self._core_error

    def _handle(self, part: str, error: BaseException) -> None:
        if isinstance(error, NodeEnded):  # not a bug: the task is about to be canceled
            return
        if _is_in_core(error):
            self._core_error = self._core_error or error
            self._has_core_error.set()
            return
        earlier = self.errors.get(part)
        count = 1 if earlier is None else earlier.count + 1
        self.errors[part] = PartErrors(count, type(error).__name__, wall_time())
        _log.error(MESSAGE, part, exc_info=error)  # `repeat_limit` allows one a minute for each part and type
        for observer in OBSERVERS:
            observer(part, error)


def _is_in_core(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(map(_is_in_core, error.exceptions))
    is_rejection = type(error).__module__.startswith("shoal.")  # the core raises these on purpose, and stays consistent
    if is_rejection:
        return False
    frames = traceback.walk_tb(error.__traceback__)
    return any(frame.f_globals.get("__name__") in CORE_MODULES for frame, _ in frames)


def part_of(function: Callable[..., object]) -> str:
    """Return the name of the part to which a function belongs."""
    return _name_part(_module_of(function))


def _module_of(function: Callable[..., object]) -> str:
    while isinstance(function, partial):
        function = function.func
    return getattr(function, "__module__", None) or __name__


def _name_part(module: str) -> str:
    """Shorten `shoal.node.journal.recorder` to `journal.recorder`."""
    return ".".join(module.split(".")[-2:])
