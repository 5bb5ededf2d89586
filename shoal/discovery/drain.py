"""Withdraws a server before SIGTERM makes it stop accepting connections.

With several workers, the supervisor or a busy worker keeps the listening socket open after the others have stopped.
A caller that still has the old list would connect, wait in the backlog, and then be reset.
"""

import os
import signal
import threading
import time
from collections.abc import Callable
from types import FrameType

DRAIN_S = 1.0
"""Enough for the withdrawal to reach the callers in other datacenters too."""
SERVER_MODULES = ("uvicorn.server", "gunicorn.arbiter")
"""Their handlers only record the signal, so another thread may call them later."""


def drain_on_terminate(withdraw: Callable[[], None]) -> None:
    """Put `withdraw` and a pause before the server's handler of SIGTERM. Any other handler is left alone."""
    stop_server = signal.getsignal(signal.SIGTERM)
    is_main_thread = threading.current_thread() is threading.main_thread()
    if not callable(stop_server) or getattr(stop_server, "__module__", "") not in SERVER_MODULES or not is_main_thread:
        return
    pid = os.getpid()

    def drain() -> None:
        try:
            withdraw()
            time.sleep(DRAIN_S)
        finally:
            stop_server(signal.SIGTERM, None)

    def handle(number: int, frame: FrameType | None) -> None:
        if os.getpid() == pid:
            threading.Thread(target=drain, name="shoal drain", daemon=True).start()
        else:  # a new worker, which has yet to set its own handlers
            stop_server(number, frame)

    signal.signal(signal.SIGTERM, handle)
