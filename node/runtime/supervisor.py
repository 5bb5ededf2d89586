"""Decides which internal errors end a node, and contains the others.

The *core* is the engine, the driver that performs its effects, the state database, and the publisher of this node's
health. An error there may have left a change half applied, which is worse than a restart, so it ends the node. That
also holds if a consumer made the call.

Every other part only consumes: history, handlers, metrics, listeners, renewals and so on. All nodes feed these parts
the same input, so a bug that ended one node would end the whole cluster. Their errors are logged and counted instead:

    call        a callback; the next subscriber is still called
    contain     a block, such as one request; the code after it still runs
    supervise   a long-running task, which is restarted with backoff

A lack of threads or file descriptors is contained in the same way, but it is no bug, and only logs a warning.

Nothing else in a node should catch `Exception`.
"""

import logging
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

import msgspec
import trio

from shoal.node.runtime.host import wall_time
from shoal.node.runtime.shortage import find_shortage
from shoal.protocol.error import lone_error

RESTART_MIN_S = 0.1
RESTART_MAX_S = 60.0
"""The delay before a restart doubles up to this. A task that has run for this long starts over at the minimum."""

CORE_MODULES: Final = frozenset(
    {
        "shoal.protocol.swim.engine",
        "shoal.node.transport.driver",
        "shoal.node.services.publisher",
        "shoal.node.storage.state",
        "shoal.node.storage.store",
    }
)
"""The entry points of the core. An error belongs to the core if its traceback passes through one of them.

This layer may not import them, so they are named. `test_supervisor.py` fails if one of them moves.
"""

OBSERVED_MAX = 1_000

MESSAGE: Final = "internal error in %s: the node keeps running, but please report this bug"

_observers: dict[int, list[tuple[str, BaseException]]] = {}
"""The list of each open `fail_on_errors` block."""

_log = logging.getLogger("shoal.node")


class PartErrors(msgspec.Struct, frozen=True):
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

    def __init__(self, ignored: tuple[type[Exception], ...] = ()) -> None:
        """`ignored` are the errors that only mean that the node is stopping."""
        self._ignored = ignored
        self.errors: dict[str, PartErrors] = {}
        self._core_error: BaseException | None = None
        self._has_core_error = trio.Event()

    def call[*Ts](self, callback: Callable[[*Ts], object], *arguments: *Ts) -> bool:
        """Call a function, and return whether it succeeded."""
        try:
            callback(*arguments)
        except Exception as error:
            self.report(_module_of(callback), error)
            return False
        return True

    def contain(self, module: str) -> _Block:
        """Return a context manager that contains errors. `module` is the caller's `__name__`."""
        return _Block(self, module)

    async def supervise[T, *Ts](self, task: Callable[[*Ts], Awaitable[T]], *arguments: *Ts) -> T:
        """Run a task until it returns, and restart it after each error."""
        delay_s = RESTART_MIN_S
        while True:
            started_at = trio.current_time()
            with self.contain(_module_of(task)):
                return await task(*arguments)
            if trio.current_time() - started_at >= RESTART_MAX_S:
                delay_s = RESTART_MIN_S
            await trio.sleep(delay_s)
            delay_s = min(2 * delay_s, RESTART_MAX_S)

    def start[*Ts](self, nursery: trio.Nursery, task: Callable[[*Ts], Awaitable[object]], *arguments: *Ts) -> None:
        """Like `nursery.start_soon`, under `supervise`."""
        nursery.start_soon(partial(self.supervise, task, *arguments), name=task)

    async def run(self) -> None:
        """Raise the first error of the core that a consumer has run into. This must be one of the node's tasks."""
        await self._has_core_error.wait()
        assert self._core_error is not None
        raise self._core_error

    def end_if_in_core(self, error: BaseException) -> bool:
        """End the node if an error comes from the core, and return whether it does."""
        if not _is_in_core(error):
            return False
        self._core_error = self._core_error or error
        self._has_core_error.set()
        return True

    def report(self, module: str, error: BaseException) -> None:
        """Log and count an error that a module has run into, or end the node if it comes from the core."""
        if isinstance(error, self._ignored):
            return
        if self.end_if_in_core(error):
            return
        part = _name_part(module)
        if shortage := find_shortage(error):
            _log.warning("%s has failed: %s", part, shortage)
            return
        earlier = self.errors.get(part)
        count = 1 if earlier is None else earlier.count + 1
        self.errors[part] = PartErrors(count, type(error).__name__, wall_time())
        _log.error(MESSAGE, part, exc_info=error)  # `repeat_limit` allows one a minute for each part and type
        for observed in _observers.copy().values():  # other threads open and close blocks
            if len(observed) < OBSERVED_MAX:
                observed.append((part, error))


class _Block(msgspec.Struct, frozen=True):
    """Reports and suppresses the errors of a `with` block. A cancellation passes through, also in a group."""

    supervisor: Supervisor
    module: str

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        if isinstance(error, Exception):
            self.supervisor.report(self.module, lone_error(error))
            return True
        if isinstance(error, BaseExceptionGroup):
            errors, others = error.split(Exception)
            if errors is not None and others is not None:
                self.supervisor.report(self.module, lone_error(errors))
                raise others from None
        return False


class InternalError(AssertionError):
    """Ends a test or a simulation in which a node has contained an error. That error is its cause."""


@contextmanager
def fail_on_errors() -> Iterator[list[tuple[str, BaseException]]]:
    """Raise `InternalError` after the block if a node of this process has contained an error in the meantime.

    Yields the list of those errors, with their parts. A test that expects one removes it.
    """
    errors: list[tuple[str, BaseException]] = []
    _observers[id(errors)] = errors
    try:
        yield errors
    except Exception as failure:
        if errors:  # it is the likely cause
            part, error = errors[0]
            failure.add_note(f"A node has contained an error in {part}:\n{''.join(traceback.format_exception(error))}")
        raise
    finally:
        del _observers[id(errors)]
    if errors:
        part, error = errors[0]
        raise InternalError(f"a node has contained an error in {part}: {error!r}") from error


def _is_in_core(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(map(_is_in_core, error.exceptions))
    is_rejection = type(error).__module__.startswith("shoal.")  # the core raises these on purpose, and stays consistent
    if is_rejection:
        return False
    frames = traceback.walk_tb(error.__traceback__)
    return any(frame.f_globals.get("__name__") in CORE_MODULES for frame, _ in frames)


def _module_of(function: Callable[..., object]) -> str:
    while isinstance(function, partial):
        function = function.func
    return getattr(function, "__module__", None) or __name__


def _name_part(module: str) -> str:
    """Shorten `shoal.node.journal.recorder` to `journal.recorder`."""
    return ".".join(module.split(".")[-2:])
