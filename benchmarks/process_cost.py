"""Read Linux's process and network counters: CPU, context switches, memory, packets and bound ports."""

import os
import time
from dataclasses import dataclass
from pathlib import Path

PROC = Path("/proc")
ETHERNET_HEADER_SIZE = 14


@dataclass(frozen=True, slots=True)
class Used:
    """The cumulative resource usage of a process's live threads."""

    cpu_ns: dict[str, int]
    """By thread, from the scheduler's clock. The ticks in /proc/PID/stat are too coarse for an idle node."""
    switch_counts: dict[str, int]
    """Context switches by thread, voluntary or not."""

    @property
    def cpu_s(self) -> float:
        """CPU seconds of all threads."""
        return sum(self.cpu_ns.values()) / 1e9

    def cpu_s_since(self, earlier: Used) -> float:
        """Return the CPU seconds between two readings, without threads that ended in between."""
        return sum(ns - earlier.cpu_ns.get(thread, 0) for thread, ns in self.cpu_ns.items()) / 1e9

    def switches_since(self, earlier: Used) -> int:
        """Return the context switches between two readings."""
        return sum(count - earlier.switch_counts.get(thread, 0) for thread, count in self.switch_counts.items())


def read_used(pid: int) -> Used:
    """Read a process's resource usage.

    Raises:
        OSError: the process has exited, or this system has no /proc with schedstat.
    """
    cpu_ns, switch_counts = {}, {}
    for thread in (PROC / str(pid) / "task").iterdir():
        try:
            cpu_ns[thread.name] = int((thread / "schedstat").read_text().split()[0])
            status = (thread / "status").read_text()
        except FileNotFoundError, ProcessLookupError:
            continue  # a thread that has just ended
        switch_counts[thread.name] = sum(
            int(line.split()[1]) for line in status.splitlines() if "voluntary_ctxt_switches" in line
        )
    return Used(cpu_ns, switch_counts)


def read_cpu_s(pid: int) -> float:
    """Return a process's CPU seconds, including threads that have ended. Raises OSError if it has exited."""
    return time.clock_gettime(~pid << 3 | 2)  # the clock ID that clock_getcpuclockid(3) returns on Linux


def read_cpu_with_children_s(pid: int) -> float:
    """Like `read_cpu_s`, but add the children that the process has waited for, to the nearest clock tick."""
    fields = (PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()
    user_ticks, system_ticks = map(int, fields[13:15])  # cutime and cstime in proc_pid_stat(5)
    return read_cpu_s(pid) + (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK")


def read_memory_mib(pid: int) -> tuple[float, float]:
    """Return RSS and PSS, in MiB.

    Raises:
        OSError: as `read_used`.
    """
    sizes = {}
    for line in (PROC / str(pid) / "smaps_rollup").read_text().splitlines():
        name, _, rest = line.partition(":")
        if name in ("Rss", "Pss"):
            sizes[name] = int(rest.split()[0]) / 1024
    return sizes["Rss"], sizes["Pss"]


@dataclass(frozen=True, slots=True)
class Carried:
    """The cumulative traffic on an interface. Each packet counts once."""

    packet_count: int
    byte_count: int
    """Includes IP headers, for both UDP and TCP."""


def read_carried(pid: int) -> Carried:
    """Return the loopback traffic in a process's network namespace.

    Raises:
        OSError: the process has ended, or this system has no /proc.
    """
    return parse_carried((PROC / str(pid) / "net" / "dev").read_text())


def parse_carried(text: str) -> Carried:
    """Parse /proc/PID/net/dev. A missing loopback interface counts as no traffic."""
    for line in text.splitlines():
        name, _, counts = line.partition(":")
        if name.strip() == "lo":
            byte_count, packet_count = counts.split()[:2]
            return Carried(int(packet_count), int(byte_count))
    return Carried(0, 0)


def read_sent(pid: int) -> Carried:
    """Return the traffic sent through eth0 in a process's network namespace. Raises as `read_carried`."""
    counts = (PROC / str(pid) / "net" / "dev").read_text().partition(" eth0:")[2].split()
    byte_count, packet_count = map(int, counts[8:10])
    return Carried(packet_count, byte_count - ETHERNET_HEADER_SIZE * packet_count)


def read_received(pid: int) -> Carried:
    """Like `read_sent`, for the other direction."""
    counts = (PROC / str(pid) / "net" / "dev").read_text().partition(" eth0:")[2].split()
    byte_count, packet_count = map(int, counts[:2])
    return Carried(packet_count, byte_count - ETHERNET_HEADER_SIZE * packet_count)


def read_bound_ports(pid: int) -> set[int]:
    """Return the UDP ports that are bound in a process's network, over IPv4 or IPv6.

    Raises:
        OSError: as `read_carried`.
    """
    net = PROC / str(pid) / "net"
    ports = parse_bound_ports((net / "udp").read_text())
    if (net / "udp6").exists():
        ports |= parse_bound_ports((net / "udp6").read_text())
    return ports


def parse_bound_ports(text: str) -> set[int]:
    """Read /proc/PID/net/udp."""
    return {int(line.split()[1].rpartition(":")[2], 16) for line in text.splitlines()[1:] if line.strip()}


def read_udp_queue_size(pid: int, port: int) -> int:
    """Return the bytes that wait unread at an IPv4 UDP port in a process's network. Raises as `read_carried`."""
    return parse_udp_queue_size((PROC / str(pid) / "net" / "udp").read_text(), port)


def parse_udp_queue_size(text: str, port: int) -> int:
    """Read a port's receive queue from /proc/PID/net/udp. It includes the kernel's overhead for each datagram."""
    sockets = (line.split() for line in text.splitlines()[1:])
    queues = (columns[4] for columns in sockets if columns[1].endswith(f":{port:04X}"))
    return sum(int(queue.partition(":")[2], 16) for queue in queues)


def read_udp_drops(port: int) -> int:
    """Return how many datagrams the kernel dropped at a local IPv4 UDP port because its buffer was full.

    Raises:
        OSError: this system has no /proc.
        LookupError: no socket has the port.
    """
    wanted = f":{port:04X}"
    for line in (PROC / "net" / "udp").read_text().splitlines()[1:]:
        columns = line.split()
        if columns[1].endswith(wanted):
            return int(columns[-1])
    raise LookupError(f"no UDP socket has port {port}")
