"""Runs a node on Trio in a background thread.

The program can sleep, wait for I/O or block its own event loop without delaying the failure detector. The thread still
needs the GIL, so a single call that holds it for several seconds gets the member declared failed.
"""

import os
import shutil
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from pathlib import Path
from secrets import token_hex
lazy import asyncio  # threaded programs do not pay for the import

import trio

from shoal.embedding import process_exit
from shoal.embedding.bridge import ALREADY_STARTED, Bridge
from shoal.embedding.exit_cause import is_exiting_on_error
from shoal.embedding.temporary import temporary_directory
from shoal.embedding.trio_node import Node, open_ignoring_signals
from shoal.node.config.config import Config
from shoal.node.process.green_threads import reject_green_threads
from shoal.protocol.wire.statement import NAME_LENGTH_MAX

STOP_LONGEST_S = 3.0
"""How long an exiting program waits for the thread. A signal handler may have interrupted a holder of its locks."""
STOP_POLL_S = 0.01
"""How often asyncio asks whether the node has stopped, if it cannot wait in a thread."""
SUFFIX_SIZE = 3
"""Random bytes in a name. Among 100 workers, a collision happens once in 3,000 starts and only changes a shown name."""


def configure_temporary(config: Config, directory: Path) -> Config:
    """Return an ephemeral configuration with its data in a temporary directory, and a unique suffix on its name."""
    name = _name_prefix(config.name) + token_hex(SUFFIX_SIZE)
    return config.replace(data_dir=directory / "node", name=name, ephemeral=True)


def is_temporary_copy(config: Config, name: str) -> bool:
    """Return whether `configure_temporary` could have made a configuration from one with this name."""
    return config.ephemeral and config.name[: -2 * SUFFIX_SIZE] == _name_prefix(name)


def _name_prefix(name: str) -> str:
    return f"{name[: NAME_LENGTH_MAX - 2 * SUFFIX_SIZE - 1]}-"


class EngineThread(Bridge):
    """One node and its thread. The public methods may be called from any thread."""

    def __init__(
        self, config: Config, configure: Callable[[Config, Path], Config] | None = None, *, serve_http: bool = False
    ) -> None:
        """With `configure`, the node runs in a temporary directory, to which that function adapts the configuration."""
        super().__init__()
        self._config = config
        self._configure = configure
        self._serve_http = serve_http
        self._temporary_directory: Path | None = None
        self._thread: threading.Thread | None = None
        self._scope = trio.CancelScope()

    def start(self) -> Future[None]:
        """Start the thread. The future resolves when the node is listening, or fails as `open_node` does.

        Raises:
            RuntimeError: it was started before, or gevent or eventlet has patched the standard library.
        """
        reject_green_threads()
        if self._thread is not None:
            raise RuntimeError(ALREADY_STARTED)
        self._pid = os.getpid()
        self._thread = threading.Thread(target=self._main, name=f"shoal {self._config.name}", daemon=True)
        is_temporary = self._configure is not None  # it can never return, so it must not stay listed as failed
        process_exit.register(self._leave_at_exit, on_terminate=is_temporary or self._config.leave_on_terminate)
        try:
            self._thread.start()
        except Exception:
            process_exit.unregister(self._leave_at_exit)
            raise
        return self._started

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

    async def stop_from_asyncio(self) -> None:
        try:
            await asyncio.to_thread(self.stop)
        except RuntimeError:  # no thread can be started to wait in
            self.stop(timeout_s=0)
            while self._thread is not None and self._thread.is_alive():  # noqa: ASYNC110
                await asyncio.sleep(STOP_POLL_S)
        self.stop()  # returns at once; only the main thread can remove the handler of SIGTERM

    def _is_in_node(self) -> bool:
        return threading.current_thread() is self._thread

    def _run_soon(self, function: Callable[[], None]) -> None:
        self.check().run_sync_soon(function)

    def _leave_at_exit(self) -> None:
        """Leave and stop when a program exits without having closed its cluster."""
        with suppress(Exception):
            self.leave(on_error=is_exiting_on_error()).result(process_exit.LEAVE_LONGEST_S)
        self.stop(STOP_LONGEST_S)
        if self._temporary_directory is not None and not self._is_over:
            shutil.rmtree(self._temporary_directory, ignore_errors=True)

    # --- in the node's thread -------------------------------------------------------------------

    def _main(self) -> None:
        try:
            trio.run(self._run)
        except BaseException as error:
            self._reason = str(error) or type(error).__name__
            if not self._started.done():
                self._started.set_exception(error)
        finally:
            self._end()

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
            async with opened as node:
                with node._lifetime.crash_on_error():
                    await self._serve_calls(node)

    async def _serve_calls(self, node: Node) -> None:
        async with trio.open_nursery() as nursery:
            self._attach(node, nursery)
            try:
                await trio.sleep_forever()
            finally:
                self._nursery = None  # from now on, `_main` fails any pending call
