"""Explains the errors that result from mixing up libraries or event loops."""

from traceback import walk_tb
from types import FrameType

from shoal.embedding import aio
from shoal.embedding.trio_node import Node

USE_RUN_ASYNCIO = (
    "A script runs under Trio, so pass time with trio.sleep. Start an asyncio program with sim.run_asyncio."
)
HINTS = {
    "no running event loop": USE_RUN_ASYNCIO,
    "no current event loop": USE_RUN_ASYNCIO,
    "unrecognized yield message": USE_RUN_ASYNCIO,
    "must be called from async context": (
        "An asyncio program cannot await Trio, or the methods of sim. Start a Trio program with sim.run."
    ),
    "bound to a different event loop": (
        "Each start of a program has its own event loop. Share plain lists and dicts, not asyncio's queues and locks."
    ),
}
"""By a part of the error's message."""


def explain_message(error: BaseException) -> None:
    """Add a note to an error whose message is a known symptom."""
    if isinstance(error, RuntimeError | TypeError):
        for symptom, hint in HINTS.items():
            if symptom in str(error):
                _add_once(error, hint)


def explain_trio_program(error: BaseException) -> None:
    """Add a note if a program that runs under Trio appears to be written for asyncio.

    Such a program can fail before it reaches asyncio, because a `Node` has only a part of `aio.Cluster`'s interface.
    """
    if not isinstance(error, AttributeError | RuntimeError | TypeError):
        return
    is_missing_from_node = isinstance(error, AttributeError) and isinstance(error.obj, Node)
    expects_cluster = is_missing_from_node and hasattr(aio.Cluster, getattr(error, "name", None) or "")
    uses_asyncio = any(_uses_asyncio(frame) for frame, _ in walk_tb(error.__traceback__))
    if expects_cluster or uses_asyncio:
        _add_once(error, USE_RUN_ASYNCIO)


def _uses_asyncio(frame: FrameType) -> bool:
    is_in_asyncio = frame.f_globals.get("__package__") == "asyncio"
    return is_in_asyncio or "asyncio" in frame.f_code.co_names


def _add_once(error: BaseException, note: str) -> None:
    if note not in getattr(error, "__notes__", ()):
        error.add_note(note)
