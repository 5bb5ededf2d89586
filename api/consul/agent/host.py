"""/v1/agent/host: the machine's memory, processors, operating system and disk.

The boot time, the processes and the mounts come from psutil. /proc/meminfo and /proc/cpuinfo are read here, because
psutil omits most of their fields that Consul reports. A value is zero or empty where its source is missing.

Consul requires operator:read for this route. Shoal has no such scope and requires agent:read, as for the metrics.
"""

import os
import platform
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

lazy import psutil  # most agents never need it

from shoal.api.consul.answers import ConsulHost
from shoal.api.consul.handlers import json_response
from shoal.api.facade.tokens import Scope
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.host import require_thread
from shoal.node.runtime.shortage import NO_THREADS, NoThread

READ_SIZE_MAX: Final = 1 << 20
"""Bytes read from one file. /proc/cpuinfo has 1.5 kB per processor."""
CPU_COUNT_MAX: Final = 512
"""More processors than fit into `READ_SIZE_MAX`."""
KIB: Final = 1_024
ROOT: Final = "/"

MEMORY_KEYS: Final = {
    "total": "MemTotal",
    "available": "MemAvailable",
    "free": "MemFree",
    "active": "Active",
    "inactive": "Inactive",
    "buffers": "Buffers",
    "cached": "Cached",
    "writeback": "Writeback",
    "dirty": "Dirty",
    "writebacktmp": "WritebackTmp",
    "shared": "Shmem",
    "slab": "Slab",
    "sreclaimable": "SReclaimable",
    "sunreclaim": "SUnreclaim",
    "pagetables": "PageTables",
    "swapcached": "SwapCached",
    "commitlimit": "CommitLimit",
    "committedas": "Committed_AS",
    "hightotal": "HighTotal",
    "highfree": "HighFree",
    "lowtotal": "LowTotal",
    "lowfree": "LowFree",
    "swaptotal": "SwapTotal",
    "swapfree": "SwapFree",
    "mapped": "Mapped",
    "vmalloctotal": "VmallocTotal",
    "vmallocused": "VmallocUsed",
    "vmallocchunk": "VmallocChunk",
    "hugepagesize": "Hugepagesize",
}
"""The line of /proc/meminfo, in KiB, for each key of the response."""

FAMILIES: Final = {"debian": "debian", "ubuntu": "debian", "raspbian": "debian", "linuxmint": "debian",
                   "fedora": "fedora", "rhel": "rhel", "centos": "rhel", "rocky": "rhel", "almalinux": "rhel",
                   "alpine": "alpine", "arch": "arch"}  # fmt: skip


class HostRoutes(Handlers):
    """/v1/agent/host."""

    @operation(Scope.AGENT_READ, PRETTY, answer=ConsulHost)
    async def show(self, request: Request) -> Response:
        """Show information about the host."""
        try:
            host = await require_thread(read_host)  # a network file system may hang
        except NoThread:
            raise Problem(500, "INTERNAL", NO_THREADS) from None
        return json_response(request, host)


def read_host() -> ConsulHost:
    """Collect the information. This blocks on file reads."""
    return {
        "Memory": _memory(dict(_pairs(_read("/proc/meminfo"), ":"))),
        "CPU": [_cpu(number, pairs) for number, pairs in enumerate(_cpu_blocks())],
        "Host": _host(),
        "Disk": _disk(),
        "CollectionTime": time.time_ns(),
        "Errors": None,
    }


def _memory(pairs: dict[str, str]) -> dict[str, Any]:
    memory: dict[str, Any] = {key: _number(pairs.get(name, "")) * KIB for key, name in MEMORY_KEYS.items()}
    memory["cached"] += memory["sreclaimable"]
    used = max(0, memory["total"] - memory["free"] - memory["buffers"] - memory["cached"])
    pages = {"hugepagestotal": "HugePages_Total", "hugepagesfree": "HugePages_Free"}
    counts = {key: _number(pairs.get(name, "")) for key, name in pages.items()}
    return {**memory, **counts, "used": used, "usedPercent": _percent(used, memory["total"]), "wired": 0, "laundry": 0}


def _cpu(number: int, pairs: dict[str, str]) -> dict[str, Any]:
    return {
        "cpu": number,
        "vendorId": pairs.get("vendor_id", ""),
        "family": pairs.get("cpu family", ""),
        "model": pairs.get("model", ""),
        "stepping": _number(pairs.get("stepping", "")),
        "physicalId": pairs.get("physical id", ""),
        "coreId": pairs.get("core id", ""),
        "cores": 1,
        "modelName": pairs.get("model name", ""),
        "mhz": _decimal(pairs.get("cpu MHz", "")),
        "cacheSize": _number(pairs.get("cache size", "")),
        "flags": pairs.get("flags", pairs.get("Features", "")).split(),
        "microcode": pairs.get("microcode", ""),
    }


def _host() -> dict[str, Any]:
    system = platform.uname()
    release = {key: value.strip("\"'") for key, value in _pairs(_read("/etc/os-release"), "=")}
    name = release.get("ID", "")
    # Debian's own file has the minor version too
    version = (_read("/etc/debian_version").strip() if name == "debian" else "") or release.get("VERSION_ID", "")
    boot_time = _boot_time()
    uptime_s = int(time.time()) - boot_time if boot_time else 0
    return {
        "hostname": system.node,
        "uptime": uptime_s,
        "bootTime": boot_time,
        "procs": _process_count(),
        "os": system.system.lower(),
        "platform": name,
        "platformFamily": FAMILIES.get(name, ""),
        "platformVersion": version,
        "kernelVersion": system.release,
        "kernelArch": system.machine,
        "virtualizationSystem": "",
        "virtualizationRole": "",
        "hostid": _read("/proc/sys/kernel/random/boot_id").strip(),  # /etc/machine-id is confidential
    }


def _disk() -> dict[str, Any]:
    try:
        path = ROOT
        found = os.statvfs(ROOT)
    except OSError:
        path = ""
        found = os.statvfs_result((0,) * 10)
    free = found.f_bavail * found.f_frsize
    used = (found.f_blocks - found.f_bfree) * found.f_frsize
    return {
        "path": path,
        "fstype": path and _file_system(),
        "total": found.f_blocks * found.f_frsize,
        "free": free,
        "used": used,
        "usedPercent": _percent(used, used + free),
        "inodesTotal": found.f_files,
        "inodesUsed": found.f_files - found.f_ffree,
        "inodesFree": found.f_ffree,
        "inodesUsedPercent": _percent(found.f_files - found.f_ffree, found.f_files),
    }


def _file_system() -> str:
    try:
        mounts = psutil.disk_partitions(all=True)  # a container's root is not a physical device
    except OSError:
        return ""
    return next((mount.fstype for mount in mounts if mount.mountpoint == ROOT), "")


def _boot_time() -> int:
    """Return the Unix time of the boot, or 0 if it is unknown."""
    try:
        return int(psutil.boot_time())
    except OSError, RuntimeError:  # RuntimeError: /proc/stat has no boot time
        return 0


def _process_count() -> int:
    try:
        return len(psutil.pids())
    except OSError, IndexError:  # IndexError: /proc is an empty directory
        return 0


def _cpu_blocks() -> Iterator[dict[str, str]]:
    blocks = (dict(_pairs(block, ":")) for block in _read("/proc/cpuinfo").split("\n\n")[:CPU_COUNT_MAX])
    return (block for block in blocks if "processor" in block)


def _pairs(text: str, mark: str) -> Iterator[tuple[str, str]]:
    for line in text.splitlines():
        key, _, value = line.partition(mark)
        yield key.strip(), value.strip()


def _read(path: str) -> str:
    """Return the beginning of a file, or an empty string if it cannot be read."""
    try:
        with Path(path).open("rb") as file:
            return file.read(READ_SIZE_MAX).decode(errors="replace")
    except OSError:
        return ""


def _number(text: str) -> int:
    """Parse the leading integer of a value such as `16 kB`, or return 0."""
    first = text.partition(" ")[0]
    return int(first) if first.isascii() and first.isdigit() else 0


def _decimal(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return 0.0


def _percent(part: int, whole: int) -> float:
    return part * 100 / whole if whole else 0.0
