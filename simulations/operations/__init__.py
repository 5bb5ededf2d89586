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
With `cluster.add(dial_only=True)`, that address is its router's, and the machine itself is at 192.168.1.20.

    cluster        add, create, until, converge, machines, strays, cluster["n1"]
    cluster.links  unplug, cut, split, block, slow, limit_mtu and heal, which take the names of machines; and loss
    a machine      start, stop, restart, leave, crash, lose, reboot, pause, resume, wipe, renumber, add_sidecar,
                   snapshot, back_up, restore, skip_time, addresses, settings
    its router     put_behind_nat, lose_mappings, change_public_address, public_address
    machine.disk   fill, hang and repair
    its users      dig, http, consul, members, statuses, status, is_ready, ring, journal, force_leave
    machine.node   the `shoal.open_node` node, for everything else

Event handlers, host names and mDNS are not simulated. Health checks that dial or run programs always pass.
`shoal.testing.simulate` is the public interface to all this; see `simulations.scripting`.

Reading order: `links` (network faults), `router` (NAT), `network` and `sockets` (packets), `disk` (its faults), `host`
(one process's view of its machine), `loop` (task order and pauses), `front_ends` (HTTP and DNS in memory), `machine`,
`cluster` and `formation`.

`simulations.histories` builds on this package to run random histories under an oracle.
"""

from shoal.simulations.operations.cluster import Cluster, simulate, simulated
from shoal.simulations.operations.machine import Machine

__all__ = ["Cluster", "Machine", "simulate", "simulated"]
