"""Benchmarks. Every result records the machine, the Python version and the commit that it was measured on.

`python -m benchmarks --help` lists them, and README.md has the methods. Read in this order:

    command             the subcommands; arguments has the options that they share
    figure              a result with its spread, and text tables; progress reports on long runs
    process             starts other programs; `simulations.processes` starts real agents
    process_cost        reads the kernel's counters; lateness records how late timers fire
    http_load           generates HTTP load; server_process runs a server for it
    release             exports an earlier release, to run beside this tree

Each subcommand has the package or module of its name:

    report/             runs the benchmarks behind docs/performance.md, and regenerates its tables
    compare/            Shoal, Serf and kinship in the same run
    discovery/          changes to the catalog and loading it, beside Consul
    dns/                CPU time per DNS query beside Consul, and failure detection during a flood
    largest/            catalog changes and a dead host among 10,000 simulated members
    flood/              an agent's memory under hostile clients
    stalls/             a seeded search for single requests that stall the event loop
    restart/            the lookups that fail while agents restart
    startup             the cost of starting and of serving HTTP, beside the previous release
    device              the memory, traffic and disk writes of an idle dial-only member
    journal             the time to search a full journal
    simulator/          the speed of `shoal.testing.simulate`, and its times beside real agents
    micro/              individual components
    check/              regressions against baseline.json
"""
