"""A fuzzer for whole nodes, which `python -m simulations operations` runs. README.md is its reference.

A *history* is a sequence of faults and operator actions, generated from a seed. A runner plays it on the machines of
`simulations.operations`, or on real agents. An *oracle* knows what really happened, and checks what each node tells its
users against the manual's promises.

The core, in reading order:

    what happens           history, generate, episodes, named
    what users see         view
    the promises           oracle, answers, bounds, staleness, lone_restart
    what the oracle knows  truth, observer, losses, ledger
    where it runs          runner, link_steps, deploys, virtual_site, real_site, trial

Each further subject has its own histories and checks:

    late changes           relay_episodes, ranks, chatter; conditions, allowance, lateness
    datacenters            site_episodes; datacenter_reads, datacenters
    replaced hosts         turnover_episodes, turnover_steps, entries; entry_reads, copies, durability, old_disks
    one host's trouble     bystander_episodes, drill; outages, alarms, bystanders
    the last hosts         survivor_episodes; list_reads, balancers, watchers
    planned downtime       paging_episodes, paging_steps; expectations, maintenance
    failing disks          disk_episodes, disk_steps; disk_fault, disks
    event handlers         handler_episodes; server_lists, departures
"""
