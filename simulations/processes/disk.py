"""A small disk that can be filled and emptied. Needs root and mount."""

import os
import shutil
import subprocess
import time
from contextlib import suppress
from pathlib import Path

CHUNK_SIZES = (65_536, 4_096, 1)
"""Decreasing write sizes fill the disk completely, since SQLite needs only a page at a time."""
FILLER = "filler"
ROLLBACK_JOURNALS = "*-journal"
TRANSACTION_TIMEOUT_S = 10.0
POLL_S = 0.01


class SmallDisk:
    """A tmpfs mounted at a directory; `take_down` unmounts it."""

    def __init__(self, path: Path, size_kib: int) -> None:
        """Mount the tmpfs.

        Raises:
            OSError: the mount failed.
        """
        self.path = path
        path.mkdir(mode=0o700, parents=True)
        _run("mount", "-t", "tmpfs", "-o", f"size={size_kib}k,mode=0700", "tmpfs", str(path))

    def fill(self) -> int:
        """Fill the disk completely, and return the number of bytes written.

        A transaction in progress releases its rollback journal when it ends, so that space is filled afterward.

        Raises:
            TimeoutError: a transaction did not end.
        """
        deadline = time.monotonic() + TRANSACTION_TIMEOUT_S
        written = self._fill_free_space()
        while self._has_transaction() or shutil.disk_usage(self.path).free:
            if time.monotonic() > deadline:
                raise TimeoutError(f"a transaction in {self.path} did not end within {TRANSACTION_TIMEOUT_S:g} s")
            time.sleep(POLL_S)
            written += self._fill_free_space()
        return written

    def _fill_free_space(self) -> int:
        written = 0
        with (self.path / FILLER).open("ab", buffering=0) as filler:
            for size in CHUNK_SIZES:
                with suppress(OSError):  # each round ends when the disk is full
                    while True:
                        written += filler.write(bytes(size))
        return written

    def _has_transaction(self) -> bool:
        return any(journal.stat().st_size for journal in self.path.glob(ROLLBACK_JOURNALS))

    def free(self) -> None:
        """Free the space again."""
        (self.path / FILLER).unlink(missing_ok=True)

    def take_down(self) -> None:
        """Unmount the disk immediately, even if a process still has a file open."""
        subprocess.run(["umount", "-l", str(self.path)], check=False, capture_output=True)


def why_not(directory: Path) -> str:
    """Return why a disk cannot be mounted, or an empty string if it can. Leaves nothing in `directory`."""
    if not hasattr(os, "geteuid") or os.geteuid() != 0:
        return "a separate disk needs root"
    if shutil.which("mount") is None or shutil.which("umount") is None:
        return "mount is not installed"
    try:
        disk = SmallDisk(directory / "probe", 64)
    except OSError as error:
        return f"cannot mount a tmpfs: {error}"
    else:
        disk.take_down()
    finally:
        with suppress(OSError):
            (directory / "probe").rmdir()
    return ""


def _run(*command: str) -> None:
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()[:200]}")
