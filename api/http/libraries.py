"""Imports the large libraries that only some requests need.

Together they would double an agent's startup time. They are imported in a worker thread, because an import on the event
loop would delay the failure detector.

Only third-party packages are deferred. The code that uses them is imported at startup, so an agent whose files are
replaced by an upgrade never runs handlers from two releases.
"""

from importlib import import_module
from threading import Lock
from typing import Final

import trio

QUART: Final = "quart_trio"
"""Includes Flask, Werkzeug and Jinja."""
PROMETHEUS_CLIENT: Final = "prometheus_client"

_loaded: Final[set[str]] = set()
"""Unlike `sys.modules`, this omits a library that is still being imported."""
_lock: Final = Lock()
"""The libraries share dependencies, and concurrent imports can see each other's modules half initialized."""


def is_loaded(name: str) -> bool:
    """Return whether a library is ready for use."""
    return name in _loaded


async def load_library(name: str) -> None:
    """Import a library in a worker thread. This cannot be canceled. After a failure, the next call tries again."""
    if name not in _loaded:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(_import, name)


def load_all_libraries() -> None:
    """Import all libraries in the calling thread."""
    for name in (QUART, PROMETHEUS_CLIENT):
        _import(name)


def _import(name: str) -> None:
    with _lock:
        import_module(name)
        _loaded.add(name)
