"""The `Stats` section of /v1/agent/self."""

from typing import Final

from shoal.api.consul.agent.config import API_VERSION
from shoal.api.facade import Facade
from shoal.api.metrics.runtime import raft_group, runtime_group, serf_group, with_node_stats

NOT_RUN: Final = ("ttl", "maintenance", "")
"""Kinds of checks that the agent does not run itself."""


def stats_answer(facade: Facade) -> dict[str, dict[str, str]]:
    """Return Consul's groups of statistics, together with the node's own."""
    serf = serf_group(facade)
    groups = {
        "agent": _agent(facade),
        "build": {"prerelease": "", "revision": facade.version, "version": API_VERSION},
        "consul": _consul(facade),
        "raft": raft_group(),
        "runtime": _runtime(),
        "serf_lan": serf,
        "serf_wan": dict(serf),
    }
    return with_node_stats(groups, facade)


def _agent(facade: Facade) -> dict[str, str]:
    checks = facade.catalog.local_checks().values()
    ttl_count = sum(listed.check.type_name == "ttl" for listed in checks)
    return {
        "check_monitors": str(sum(listed.check.type_name not in NOT_RUN for listed in checks)),
        "check_ttls": str(ttl_count),
        "checks": str(len(checks)),
        "services": str(len(facade.services.services())),
    }


def _consul(facade: Facade) -> dict[str, str]:
    catalog = facade.catalog
    leader = catalog.leader(catalog.datacenter)
    return {
        "bootstrap": "false",
        "known_datacenters": str(len(catalog.datacenters())),
        "leader": "true" if facade.cluster.is_own_address(leader) else "false",
        "leader_addr": leader,
        "server": "true",
    }


def _runtime() -> dict[str, str]:
    runtime = runtime_group()
    return {"os": runtime.pop("kernel.name"), **runtime}
