"""Runs a node on Trio in a background thread.

The program can sleep, wait for I/O or block its own event loop without delaying the failure detector. The thread still
needs the GIL, so a single call that holds it for several seconds gets the member declared failed.
"""

import os
import shutil
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from pathlib import Path
from secrets import token_hex
from typing import Any, TypeVar

import trio

from shoal.api.facade import Facade
from shoal.embedding import process_exit
from shoal.embedding.exit_cause import is_exiting_on_error
from shoal.embedding.temporary import temporary_directory
from shoal.embedding.trio_node import Node, open_ignoring_signals
from shoal.embedding.view import MembersView
from shoal.node.config.config import Config
from shoal.node.node import NodeEnded
from shoal.node.process.green_threads import reject_green_threads
from shoal.protocol.wire.statement import NAME_LENGTH_MAX

T = TypeVar("T")

STOP_LONGEST_S = 3.0
"""How long an exiting program waits for the thread. A signal handler may have interrupted a holder of its locks."""
SUFFIX_SIZE = 3
"""Random bytes in a name. Among 100 workers, a collision happens once in 3,000 starts and only changes a shown name."""

NOT_STARTED = "the cluster is not started: use it in a `with` block, or call start()"
FORKED = "a cluster cannot be used in a forked child process: start a cluster in each process, after the fork"


def configure_temporary(config: Config, directory: Path) -> Config:
    """Return the configuration with its data in a temporary directory, and with a unique suffix on its name."""
    name = f"{config.name[: NAME_LENGTH_MAX - 2 * SUFFIX_SIZE - 1]}-{token_hex(SUFFIX_SIZE)}"
    return config.replace(data_dir=directory / "node", name=name)


class EngineThread:
    """One node and its thread. The public methods may be called from any thread."""

    def __init__(
        self, config: Config, configure: Callable[[Config, Path], Config] | None = None, *, serve_http: bool = False
    ) -> None:
        """With `configure`, the node runs in a temporary directory, to which that function adapts the configuration."""
        self._config = config
        self._configure = configure
        self._serve_http = serve_http
        self._temporary_directory: Path | None = None
        self.view = MembersView()
        self._pid = 0
        self._thread: threading.Thread | None = None
        self._started: Future[None] = Future()
        self._started.set_running_or_notify_cancel()  # a caller that stops waiting must not cancel it
        self._token: trio.lowlevel.TrioToken | None = None
        self._node: Node | None = None
        self._nursery: trio.Nursery | None = None
        self._pending: set[Future[Any]] = set()
        self._scope = trio.CancelScope()
        self._is_stop_requested = False
        self._is_over = False
        self._reason = "the cluster is closed"

    def start(self) -> Future[None]:
        """Start the thread. The future resolves when the node is listening, or fails as `open_node` does.

        Raises:
            RuntimeError: it was started before, or gevent or eventlet has patched the standard library.
        """
        reject_green_threads()
        if self._thread is not None:
            raise RuntimeError("the cluster was already started: create another one")
        self._pid = os.getpid()
        self._thread = threading.Thread(target=self._main, name=f"shoal {self._config.name}", daemon=True)
        is_temporary = self._configure is not None  # it can never return, so it must not stay listed as failed
        process_exit.register(self._leave_at_exit, on_terminate=is_temporary or self._config.leave_on_terminate)
        self._thread.start()
        return self._started

    def submit(self, function: Callable[[Node], Awaitable[T]]) -> Future[T]:
        """Run a function in the node's thread. Canceling the future cancels the function.

        Raises:
            NodeEnded: the node has ended, or this process was forked from the one that has it.
        """
        token = self.check()
        if threading.current_thread() is self._thread:
            raise RuntimeError(
                "cannot call the cluster from the node's own thread: use the node passed to your function"
            )
        future: Future[T] = Future()
        try:
            token.run_sync_soon(self._begin, function, future)
        except trio.RunFinishedError:
            raise NodeEnded(self._reason) from None
        return future

    def submit_sync(self, function: Callable[[Node], T]) -> Future[T]:
        """Like `submit`, for a function that is not async."""

        async def call(node: Node) -> T:
            return function(node)

        return self.submit(call)

    def call_soon(self, function: Callable[[], None]) -> None:
        """Call a function in the node's thread, unless the node has ended. This is safe in a finalizer."""
        with suppress(NodeEnded, trio.RunFinishedError):
            self.check().run_sync_soon(function)

    def stop(self, timeout_s: float | None = None) -> None:
        """Stop the node, even if it is still starting, and wait for its thread. A second call does nothing."""
        if self._thread is None or self._pid != os.getpid():
            return
        self._is_stop_requested = True  # before the token is read: `_run` does the two in the opposite order
        if self._token is not None:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(self._scope.cancel)
        if self._thread.is_alive():
            self._thread.join(timeout_s)
        if not self._thread.is_alive():
            process_exit.unregister(self._leave_at_exit)

    def leave(self, *, on_error: bool = False) -> Future[None]:
        """Leave the cluster, and keep running. Raises as `submit`."""
        return self.submit(lambda node: node.leave(stay=True, on_error=on_error))

    def _leave_at_exit(self) -> None:
        """Leave and stop when a program exits without having closed its cluster."""
        with suppress(Exception):
            self.leave(on_error=is_exiting_on_error()).result(process_exit.LEAVE_LONGEST_S)
        self.stop(STOP_LONGEST_S)
        if self._temporary_directory is not None and not self._is_over:
            shutil.rmtree(self._temporary_directory, ignore_errors=True)

    @property
    def ended_node(self) -> Node | None:
        """The node, once `stop` has ended it in this process. Any thread may then read its last state."""
        return self._node if self._is_over and self._is_stop_requested and self._pid == os.getpid() else None

    @property
    def node(self) -> Node:
        """The running node. Other threads may read only its constant attributes. Raises as `check`."""
        self.check()
        assert self._node is not None
        return self._node

    @property
    def facade(self) -> Facade:
        """The node's facade, for use in the node's thread."""
        assert self._node is not None
        return self._node.facade

    def check_process(self) -> None:
        """Raise `NodeEnded` if this process was forked from the one that started the node."""
        if self._pid not in (0, os.getpid()):
            raise NodeEnded(FORKED)

    def check(self) -> trio.lowlevel.TrioToken:
        """Raise `NodeEnded` unless the node is running in this process; return the token of its event loop."""
        self.check_process()
        if self._token is None or self._node is None or self._is_over:
            raise NodeEnded(self._reason if self._is_over else NOT_STARTED)
        return self._token

    # --- in the node's thread -------------------------------------------------------------------

    def _main(self) -> None:
        try:
            trio.run(self._run)
        except BaseException as error:
            self._reason = str(error) or type(error).__name__
            if not self._started.done():
                self._started.set_exception(error)
        finally:
            self._is_over = True
            if not self._started.done():
                self._started.set_exception(NodeEnded(self._reason))
            self.view.end()
            for future in [*self._pending]:
                if future.set_running_or_notify_cancel():
                    future.set_exception(NodeEnded(self._reason))

    async def _run(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        if self._is_stop_requested:
            self._scope.cancel()
        with self._scope, ExitStack() as stack:
            config = self._config
            if self._configure is not None:
                self._temporary_directory = stack.enter_context(temporary_directory())
                config = self._configure(config, self._temporary_directory)
            opened = open_ignoring_signals(config, serve_http=self._serve_http)
            async with opened as node, trio.open_nursery() as nursery:
                facade = node.facade
                self.view.start(facade)
                self._node = node
                self._nursery = nursery
                nursery.start_soon(self.view.follow_members, facade)
                nursery.start_soon(self.view.follow_catalog, facade)
                self._started.set_result(None)
                try:
                    await trio.sleep_forever()
                finally:
                    self._nursery = None  # from now on, `_main` fails any pending call

    def start_soon(self, function: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """Start a task that runs until it returns or the node stops. An exception in it stops the node."""
        if self._nursery is not None:
            self._nursery.start_soon(function, *arguments)

    def _begin(self, function: Callable[[Node], Awaitable[T]], future: Future[T]) -> None:
        self._pending.add(future)
        self.start_soon(self._call, function, future)

    async def _call(self, function: Callable[[Node], Awaitable[T]], future: Future[T]) -> None:
        assert self._node is not None
        token = trio.lowlevel.current_trio_token()
        with trio.CancelScope() as scope:

            def cancel(done: Future[T]) -> None:
                if done.cancelled():
                    token.run_sync_soon(scope.cancel)

            future.add_done_callback(cancel)
            try:
                result = await function(self._node)
                self.view.catch_up(self.facade)  # so that the caller sees the effect of its call
            except Exception as error:
                if self._is_awaited(future):
                    future.set_exception(error)
            else:
                if self._is_awaited(future):
                    future.set_result(result)
        if scope.cancelled_caught:
            self._pending.discard(future)

    def _is_awaited(self, future: Future[T]) -> bool:
        self._pending.discard(future)
        return future.set_running_or_notify_cancel()
