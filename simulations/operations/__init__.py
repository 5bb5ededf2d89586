"""Whole nodes on Trio's virtual clock and an in-memory network.

Each node is the real one, with its storage, catalog, HTTP apps, DNS responder, status and journal. Only its `Host` is
virtual. A scripted test takes a cluster, and passes time with `trio.sleep` or `cluster.until`:

    @simulated(nodes=3, profile="lan", reap_after=120)
    async def test_lost_host_leaves_dns(cluster):
        n1, n2, n3 = cluster.machines
        await n3.lose()
        await cluster.until(lambda: n1.statuses()["n3"] == "failed")
        assert await n1.dig("svc-n3.service.consul") == ("NXDOMAIN", [])
        assert (await n1.status())["verdict"] == "critical"

The machines are n1, n2, ... at 10.0.0.1, 10.0.0.2, ... Each one registers the services `web` and `svc-<name>`.

    cluster        add, create, until, converge, machines, cluster["n1"]
    cluster.links  unplug, cut, split, block, slow, limit_mtu and heal, which take the names of machines; and loss
    a machine      start, stop, restart, leave, crash, lose, reboot, pause, resume, wipe, renumber, add_sidecar,
                   snapshot, back_up, restore, skip_time, addresses, settings
    its users      dig, http, consul, members, statuses, status, is_ready, ring, journal, force_leave
    machine.node   the `shoal.open_node` node, for everything else

Event handlers, host names and mDNS are not simulated. Health checks that dial or run programs always pass.
`shoal.testing.simulate` is the public interface to all this; see `simulations.scripting`.

Reading order: `links` (network faults), `network` and `sockets` (packets), `host` (one process's view of its machine),
`loop` (task order and pauses), `front_ends` (HTTP and DNS in memory), `machine`, `cluster` and `formation`.

Random histories build on that: `history`, `generate`, `episodes` and `named` (what happens), `view` (what users see),
`oracle`, `answers` and `bounds` (the promises), `truth`, `observer`, `losses` and `ledger` (what the oracle knows),
`runner`, `link_steps`, `deploys`, `virtual_site` and `real_site` (where it runs), and `trial` (campaigns).
`relay_episodes`, `ranks` and `chatter` delay catalog changes, and `conditions`, `allowance` and `lateness` time them.
`datacenter_reads` and `datacenters` add the lookups and the promises of a cluster with several datacenters,
and `site_episodes` has the histories for three of them.
`turnover_episodes` and `turnover_steps` replace hosts and write `entries`, which `entry_reads` looks up. `copies` knows
who has each write, and `durability` has the promises.
`bystander_episodes` gives trouble to a host that offers nothing. `outages` knows which services are really down,
`alarms` reads what would page, and `bystanders` has the promises. `drill` ends a history by cutting the power of every
service's hosts. `lone_restart` has the one case in which the interfaces may disagree.
`paging_episodes` and `paging_steps` add expectations and maintenance to any history. `expectations` knows who has each
expectation, and `maintenance` has the promise about planned downtime. `staleness` compares a view with what a member
offers.
"""

from shoal.simulations.operations.cluster import Cluster, simulate, simulated
from shoal.simulations.operations.machine import Machine

__all__ = ["Cluster", "Machine", "simulate", "simulated"]
