"""Files in which a stopping node saves a queue that it otherwise keeps only in memory.

The next start deletes the file before it hands out any item, so a crash can lose the items but cannot repeat one. Each
queue has a file of its own, so that a release that does not know the queue leaves it alone.
"""

import builtins
import logging
from pathlib import Path

import msgspec

from shoal.node.process.presence import exists
from shoal.node.storage.file import draft_of, publish, sync_path, write_file


class BacklogFile[T](msgspec.Struct, frozen=True):
    """A JSON file in the data directory. Its methods block, and log a failure instead of raising it."""

    name: str
    type: builtins.type[T]
    description: str
    """What the items are, as a plural for the log."""
    log: logging.Logger

    def save(self, data_dir: Path, backlog: T, count: int) -> None:
        """Write a backlog that has `count` items. A file that `pop` could not use is kept with the suffix .damaged."""
        path = data_dir / self.name
        try:
            draft_of(path).unlink(missing_ok=True)
            write_file(draft_of(path), msgspec.json.encode(backlog))
            if exists(path):
                damaged = path.replace(path.with_name(f"{self.name}.damaged"))
                self.log.warning("moved the %s that could not be restored to %s", self.description, damaged)
            publish(draft_of(path), path)
        except OSError as error:
            self.log.error("lost %d %s: cannot write %s: %s", count, self.description, path, error)
        else:
            self.log.info("%s saved for the next start: %d", self.description, count)

    def pop(self, data_dir: Path) -> T | None:
        """Read and delete the file. Return None if there is none, or if it cannot be used and is left in place."""
        path = data_dir / self.name
        try:
            backlog = msgspec.json.decode(path.read_bytes(), type=self.type)
            path.unlink()
            sync_path(data_dir)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, msgspec.DecodeError) as error:
            self.log.error("cannot restore the %s in %s: %s; repair or delete the file", self.description, path, error)
            return None
        return backlog
