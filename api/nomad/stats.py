"""The part `stats` of /v1/agent/self: groups of text, with Nomad's groups among the node's own."""

import os
import platform
import threading
from typing import Final
from uuid import UUID

from shoal.api.facade.node import NodeView
from shoal.api.nomad.member import leader_address
from shoal.protocol.status import Status
from shoal.protocol.ulid import parse_ulid

GO_ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64", "i686": "386", "armv7l": "arm", "armv6l": "arm"}
"""The kernel's names of machines, and Go's, which clients compare; the others are the same."""


def stats_answer(view: NodeView) -> dict[str, dict[str, str]]:
    """Return the groups; where the node has a group of the same name, its values are merged over Nomad's."""
    groups = {
        "runtime": runtime_group(),
        "nomad": _nomad(view),
        "raft": raft_group(),
        "client": _client(view),
        "serf": serf_group(view),
        "shoal": {"version": view.version},
    }
    for name, values in view.stats().items():
        groups.setdefault(name, {}).update(values)
    return groups


def runtime_group() -> dict[str, str]:
    """Return the machine and the interpreter."""
    count, machine = str(os.cpu_count() or 1), platform.machine()
    return {
        "kernel.name": platform.system().lower(),
        "arch": GO_ARCHITECTURES.get(machine, machine),
        "version": f"python{platform.python_version()}",
        "cpu_count": count,
        "max_procs": count,
        "goroutines": str(threading.active_count()),
    }


def _nomad(view: NodeView) -> dict[str, str]:
    leader = leader_address(view)
    return {
        "server": "true",
        "leader": _word(leader == str(view.local().address)),
        "leader_addr": leader,
        "bootstrap": "false",
        "known_regions": str(len(view.overview().leaders)),
    }


def raft_group() -> dict[str, str]:
    """Return the zero values: there is no Raft here."""
    zero = (
        *("applied_index", "commit_index", "fsm_pending", "last_log_index", "last_log_term", "last_snapshot_index"),
        *("last_snapshot_term", "latest_configuration_index", "num_peers", "protocol_version", "protocol_version_max"),
        *("protocol_version_min", "snapshot_version_max", "snapshot_version_min", "term"),
    )
    return {**dict.fromkeys(zero, "0"), "last_contact": "never", "latest_configuration": "[]", "state": ""}


def _client(view: NodeView) -> dict[str, str]:
    return {
        "node_id": str(UUID(bytes=parse_ulid(view.local().id))),  # the NodeID of its services
        "known_servers": ",".join(view.servers()),
        "num_allocations": "0",
        "last_heartbeat": "0s",
        "heartbeat_ttl": "0s",
    }


def serf_group(view: NodeView) -> dict[str, str]:
    """Return the counts of members, with zeros for what Serf has and the gossip here does not."""
    counts = view.overview().counts
    return {
        "members": str(sum(counts.values())),
        "failed": str(counts[Status.FAILED]),
        "left": str(counts[Status.LEFT]),
        "health_score": str(view.awareness),
        "encrypted": "true",
        "member_time": str(view.generation),
        "event_time": "0",
        "event_queue": "0",
        "intent_queue": "0",
        "query_time": "0",
        "query_queue": "0",
    }


def _word(value: bool) -> str:
    return "true" if value else "false"
