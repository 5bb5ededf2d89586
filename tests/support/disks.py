"""A real, small file system in a loop file, which a test can fill, make read-only or freeze.

    with small_disk(tmp_path, "btrfs") as disk:
        start_agent(disk.path / "data")
        disk.fill()

A process that writes to a frozen file system cannot even be killed. Use `with disk.frozen():` inside the block that
owns the process, so that the disk thaws before the process is stopped.
"""

import errno
import os
import shutil
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.support.programs import run

SIZES = {"ext4": 32 << 20, "btrfs": 128 << 20}
"""Bytes by kind of file system. btrfs needs 109 MiB. The loop file is sparse."""
KINDS = tuple(SIZES)
FROZEN_MAX_S = 120.0
"""A frozen disk thaws by itself after this long, so that a test that blocks on it ends."""
FILL_ROUNDS_MAX = 20
"""btrfs releases reserved space after a sync, so filling it takes several rounds."""

_FORMAT_OPTIONS = {"ext4": ("-m", "0", "-b", "4096"), "btrfs": ("--mixed",)}
"""Root gets no reserve on ext4. With `--mixed`, btrfs runs out of space for data and metadata together."""
_MOUNT_OPTIONS = {"ext4": "loop,errors=remount-ro", "btrfs": "loop"}


class Disk:
    """A mounted file system. `path` is its root."""

    def __init__(self, path: Path, kind: str) -> None:
        self.path = path
        self.kind = kind
        self._filler = path / "filler"
        self._watchdog: threading.Timer | None = None

    def fill(self) -> None:
        """Use up all free space. Files that exist can still be overwritten in place on ext4, but not on btrfs."""
        with self._filler.open("ab", buffering=0) as filler:
            for _ in range(FILL_ROUNDS_MAX):
                run("sync", "--file-system", self.path)
                written = sum(_write_until_full(filler.fileno(), size) for size in (1 << 20, 4096))
                if not written:
                    return

    def free(self) -> None:
        """Undo `fill`."""
        self._filler.unlink()
        run("sync", "--file-system", self.path)

    def remount_read_only(self) -> None:
        """Make the disk read-only.

        Linux refuses to remount a disk with files that are open for writing. ext4 is then told of an error, after which
        it turns read-only as on a failing disk, for good. btrfs has no such switch, so the test is skipped.
        """
        if run("mount", "-o", "remount,ro", self.path).returncode == 0:
            return
        device = Path(run("findmnt", "-no", "SOURCE", "--mountpoint", self.path, check=True).stdout.strip())
        try:
            Path("/sys/fs/ext4", device.name, "trigger_fs_error").write_text("test")
        except OSError as error:
            pytest.skip(f"cannot make {self.kind} read-only while it is in use: {error}")

    def remount_writable(self) -> None:
        """Undo `remount_read_only`, if no file was open for writing then."""
        run("mount", "-o", "remount,rw", self.path, check=True)

    def freeze(self) -> None:
        """Make every write block until `thaw`, or for `FROZEN_MAX_S`."""
        result = run("fsfreeze", "--freeze", self.path)
        if result.returncode:
            pytest.skip(f"cannot freeze a file system: {result.stderr.strip()}")
        self._watchdog = threading.Timer(FROZEN_MAX_S, self.thaw)
        self._watchdog.start()

    def thaw(self) -> None:
        """Undo `freeze`, if the disk is frozen."""
        watchdog, self._watchdog = self._watchdog, None
        if watchdog is not None:
            watchdog.cancel()
            run("fsfreeze", "--unfreeze", self.path, check=True)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Freeze the disk for the duration of the block."""
        self.freeze()
        try:
            yield
        finally:
            self.thaw()


@contextmanager
def small_disk(directory: Path, kind: str = "ext4") -> Iterator[Disk]:
    """Mount a new file system at `directory / "disk"`, or skip the test if this machine does not allow it."""
    if os.geteuid() != 0:
        pytest.skip("only root can mount a file system")
    for program in (f"mkfs.{kind}", "mount", "findmnt", "fsfreeze"):
        if not shutil.which(program):
            pytest.skip(f"{program} is not installed")
    image = directory / "disk.img"
    disk = Disk(directory / "disk", kind)
    with ExitStack() as undo:
        with image.open("xb") as file:
            file.truncate(SIZES[kind])
        undo.callback(image.unlink)
        run(f"mkfs.{kind}", "-q", *_FORMAT_OPTIONS[kind], image, check=True)
        disk.path.mkdir()
        result = run("mount", "-t", kind, "-o", _MOUNT_OPTIONS[kind], image, disk.path)
        if result.returncode:
            pytest.skip(f"cannot mount {kind} from a loop file: {result.stderr.strip()}")
        undo.callback(run, "umount", "--lazy", disk.path, check=True)  # a failed test may have left a file open
        undo.callback(disk.thaw)
        yield disk


def _write_until_full(descriptor: int, chunk_size: int) -> int:
    """Append to a file until the disk is full, and return the number of bytes written."""
    chunk = os.urandom(chunk_size)
    written = 0
    try:
        while True:
            written += os.write(descriptor, chunk)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
    return written
