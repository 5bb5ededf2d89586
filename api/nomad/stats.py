"""The `stats` section of /v1/agent/self."""

from uuid import UUID

from shoal.api.facade import Facade
from shoal.api.metrics.runtime import raft_group, runtime_group, serf_group, with_node_stats
from shoal.api.nomad.member import leader_address
from shoal.protocol.ulid import parse_ulid


def stats_answer(facade: Facade) -> dict[str, dict[str, str]]:
    """Return Nomad's groups of statistics, together with the node's own."""
    groups = {
        "runtime": runtime_group(),
        "nomad": _nomad(facade),
        "raft": raft_group(),
        "client": _client(facade),
        "serf": serf_group(facade),
    }
    return with_node_stats(groups, facade)


def _nomad(facade: Facade) -> dict[str, str]:
    leader = leader_address(facade)
    return {
        "server": "true",
        "leader": "true" if facade.cluster.is_own_address(leader) else "false",
        "leader_addr": leader,
        "bootstrap": "false",
        "known_regions": str(len(facade.members.overview().leaders)),
    }


def _client(facade: Facade) -> dict[str, str]:
    return {
        "node_id": str(UUID(bytes=parse_ulid(facade.members.local().id))),  # the NodeID of its services
        "known_servers": ",".join(facade.cluster.servers()),
        "num_allocations": "0",
        "last_heartbeat": "0s",
        "heartbeat_ttl": "0s",
    }
