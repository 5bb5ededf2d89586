"""The statistics that Consul and Nomad both report about their Go runtime, Raft and Serf, filled in for this node."""

import os
import platform
import resource
import sys
import threading
from pathlib import Path
from typing import Final

from shoal.api.facade import Facade
from shoal.api.facade.metric_types import Metric, gauge
from shoal.protocol.status import Status

GO_ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64", "i686": "386", "armv7l": "arm", "armv6l": "arm"}
"""Go's name for each machine type that the kernel names differently."""
_STATM: Final = Path("/proc/self/statm")
"""On Linux, starts with the process's total and resident page counts."""
_PEAK_UNIT: Final = 1 if sys.platform == "darwin" else 1_024
"""The unit of `ru_maxrss`, in bytes."""


def with_node_stats(groups: dict[str, dict[str, str]], facade: Facade) -> dict[str, dict[str, str]]:
    """Merge the node's own statistics into a dialect's groups. Where both have a value, the node's wins."""
    for name, values in (("shoal", {"version": facade.version}), *facade.stats().items()):
        groups.setdefault(name, {}).update(values)
    return groups


def runtime_group() -> dict[str, str]:
    """Describe the machine and the interpreter."""
    count = str(os.cpu_count() or 1)
    machine = platform.machine()
    return {
        "kernel.name": platform.system().lower(),
        "arch": GO_ARCHITECTURES.get(machine, machine),
        "version": f"python{platform.python_version()}",
        "cpu_count": count,
        "max_procs": count,
        "goroutines": str(threading.active_count()),
    }


def raft_group() -> dict[str, str]:
    """Return zero values, because Shoal has no Raft."""
    zero = (
        *("applied_index", "commit_index", "fsm_pending", "last_log_index", "last_log_term", "last_snapshot_index"),
        *("last_snapshot_term", "latest_configuration_index", "num_peers", "protocol_version", "protocol_version_max"),
        *("protocol_version_min", "snapshot_version_max", "snapshot_version_min", "term"),
    )
    return {**dict.fromkeys(zero, "0"), "last_contact": "never", "latest_configuration": "[]", "state": ""}


def serf_group(facade: Facade) -> dict[str, str]:
    """Return the member counts, with zeros for the Serf features that Shoal lacks."""
    counts = facade.members.overview().counts
    completeness = facade.catalog.completeness
    is_partial = completeness.is_readable and completeness.is_partial
    return {
        "members": str(sum(counts.values())),
        "failed": str(counts[Status.FAILED]),
        "left": str(counts[Status.LEFT]),
        "health_score": str(facade.awareness),
        "encrypted": "true",
        "member_time": str(facade.generation),
        "event_time": "0",
        "event_queue": "0",
        "intent_queue": "0",
        "query_time": "0",
        "query_queue": "0",
        **({"partial": "true", "isolated": str(completeness.has_lost_cluster).lower()} if is_partial else {}),
    }


def runtime_metrics() -> tuple[Metric, ...]:
    """Measure the process under the names of Consul's Go runtime gauges, which dashboards look for."""
    resident, mapped = _memory()
    return (
        gauge("consul.runtime.alloc_bytes", "Memory in use, in bytes.", resident),
        gauge("consul.runtime.sys_bytes", "Memory obtained from the system, in bytes.", mapped),
        gauge("consul.runtime.num_goroutines", "Threads that run.", threading.active_count()),
    )


def _memory() -> tuple[int, int]:
    """Return the resident and total bytes. Without /proc, the peak resident size stands in for both."""
    try:
        mapped, resident = map(int, _STATM.read_text().split()[:2])
    except OSError, ValueError:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * _PEAK_UNIT
        return peak, peak
    page = resource.getpagesize()
    return resident * page, mapped * page
