"""The file in which a stopping agent saves the user events that its scripts have not started.

The next start deletes the file before it runs any of them, so a crash cannot repeat an event.
"""

import logging
from pathlib import Path

import msgspec

from shoal.agent.handlers.event import HandlerEvent
from shoal.node.storage.file import draft_of, publish, sync_path, write_file

FILE_NAME = "handler-backlog.json"

Backlog = dict[str, list[HandlerEvent]]
"""Events by handler name, oldest first."""

_log = logging.getLogger("shoal.handler")


class _Saved(msgspec.Struct):
    """The fields of a `HandlerEvent` that a user event has."""

    index: int
    at: float
    name: str
    payload: bytes
    ltime: int
    id: str
    sender: str
    sender_id: str


def save_backlog(data_dir: Path, backlog: Backlog) -> None:
    """Write the file, or log why that failed. Blocks."""
    path = data_dir / FILE_NAME
    count = sum(map(len, backlog.values()))
    saved = msgspec.convert(backlog, dict[str, list[_Saved]], from_attributes=True)
    try:
        draft_of(path).unlink(missing_ok=True)
        write_file(draft_of(path), msgspec.json.encode(saved))
        publish(draft_of(path), path)
    except OSError as error:
        _log.error("lost %d user events that were queued for scripts: cannot write %s: %s", count, path, error)
    else:
        _log.info("user events saved for scripts to run after the next start: %d", count)


def pop_backlog(data_dir: Path) -> Backlog:
    """Read and delete the file. One that cannot be used is logged and left in place. Blocks."""
    path = data_dir / FILE_NAME
    try:
        saved = msgspec.json.decode(path.read_bytes(), type=dict[str, list[_Saved]])
        path.unlink()
        sync_path(data_dir)
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, msgspec.DecodeError) as error:
        _log.error("cannot restore the user events in %s: %s; repair or delete the file", path, error)
        return {}
    return {name: [HandlerEvent("user", **msgspec.structs.asdict(one)) for one in saved[name]] for name in saved}
