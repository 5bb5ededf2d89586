"""Limit one process's CPU time with a cgroup, as Kubernetes does for a pod.

The cgroup is created beneath the benchmark's own, whose settings are never changed. With cgroup v2, that one must
therefore delegate the cpu controller already.
"""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from math import ceil
from pathlib import Path
from typing import Self

from shoal.benchmarks.process_cost import PROC

PERIOD_US = 100_000
"""The default of Linux and Kubernetes."""
QUOTA_MIN_US = 1_000
"""The kernel accepts no smaller quota, so a limit below 10 millicores needs a longer period."""
V1_QUOTA, V1_PERIOD, V2_LIMIT = "cpu.cfs_quota_us", "cpu.cfs_period_us", "cpu.max"


def own_cgroup() -> Path:
    """Return the directory of this process's cgroup in the hierarchy of the cpu controller, or raise OSError."""
    cgroups: dict[str, str] = {}
    for line in (PROC / "self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        cgroups |= dict.fromkeys(controllers.split(","), path)
    is_v1 = "cpu" in cgroups
    own = Path(cgroups.get("cpu" if is_v1 else "", ""))

    for line in (PROC / "self/mountinfo").read_text().splitlines():
        mount, _, filesystem = line.partition(" - ")
        root, mount_point = mount.split()[3:5]
        kind, *_, options = filesystem.split()
        has_cpu = (kind == "cgroup" and "cpu" in options.split(",")) if is_v1 else kind == "cgroup2"
        if has_cpu and own.is_relative_to(root):
            return Path(mount_point) / own.relative_to(root)
    raise OSError("no cgroup hierarchy with the cpu controller is mounted")


class CpuLimit:
    """A new cgroup, which is removed when its `with` block ends. Its process must have been reaped by then."""

    def __init__(self) -> None:
        """Create the cgroup, or raise OSError."""
        self.path = Path(tempfile.mkdtemp(prefix=f"shoal-benchmark-{os.getpid()}-", dir=own_cgroup()))
        self._is_v1 = (self.path / V1_QUOTA).exists()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.path.rmdir()

    @contextmanager
    def applied(self, pid: int, millicores: int) -> Iterator[None]:
        """Move a process into the cgroup, and limit it during the block. Raises OSError if that is not permitted."""
        (self.path / "cgroup.procs").write_text(str(pid))
        self.set(millicores)
        try:
            yield
        finally:
            self._lift()  # even a killed process needs CPU time to exit

    def set(self, millicores: int) -> None:
        """Set the limit, in thousandths of a core. Raises OSError if that is not permitted."""
        period_us = max(PERIOD_US, ceil(QUOTA_MIN_US * 1_000 / millicores))
        quota_us = period_us * millicores // 1_000
        if self._is_v1:
            (self.path / V1_PERIOD).write_text(str(period_us))
            (self.path / V1_QUOTA).write_text(str(quota_us))
        elif (self.path / V2_LIMIT).exists():
            (self.path / V2_LIMIT).write_text(f"{quota_us} {period_us}")
        else:
            raise OSError(f"{self.path.parent} does not delegate CPU limits to its children")

    def _lift(self) -> None:
        if self._is_v1:
            (self.path / V1_QUOTA).write_text("-1")
        else:
            (self.path / V2_LIMIT).write_text("max")


def why_no_cpu_limit() -> str:
    """Return why a `CpuLimit` cannot be used, or an empty string if it can."""
    try:
        with CpuLimit() as limit:
            limit.set(10)
    except OSError as error:
        return f"a cgroup with a CPU limit cannot be created ({error})"
    return ""
