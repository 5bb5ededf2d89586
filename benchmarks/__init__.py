"""Benchmarks. Every result records the machine, the Python version and the commit that it was measured on.

    python -m benchmarks report    run the benchmarks behind docs/performance.md and regenerate its tables
    python -m benchmarks compare   Shoal, Serf and kinship in the same run
    python -m benchmarks scale     CPU, memory, traffic and detection time by cluster size
    python -m benchmarks largest   catalog changes and a dead host among 10,000 simulated members
    python -m benchmarks http      HTTP throughput, and failure detection under HTTP load
    python -m benchmarks dns       CPU time per DNS query beside Consul, and failure detection during a flood
    python -m benchmarks status    the time to check a whole cluster
    python -m benchmarks journal   the time to search a full journal
    python -m benchmarks startup   the start of an agent and of `shoal members`, beside an earlier release
    python -m benchmarks simulator the speed of `shoal.testing.simulate`, and its times beside real agents
    python -m benchmarks stalls    a seeded search for single requests that stall the event loop
    python -m benchmarks micro     individual components
    python -m benchmarks check     regressions against baseline.json

README.md has the methods. Reading order: `command` (the subcommands), `figure` (results and text tables),
then the package of a subcommand. `simulations.processes` starts real agents and `process` starts other programs.
`process_cost` reads the kernel's counters, `http_load` generates HTTP load, and `lateness` records how late timers
fire.
"""
