"""Scenarios over real processes: what the simulator promises of the engine, seen by HTTP on real agents.

Reading order: `scenario` (what one is, and its environment), then any of `kill_and_return`, `rolling_restart`,
`partition_heal`, `lossy_network`, `connection_resets`, `paused_process`, `full_disk`; `checker` (what must hold),
`run_log` (what is printed), and `run`, which joins all.

The library that starts real agents also serves `benchmarks` and the tests: `cluster`, `agent_process` (which
extends `shoal.up.child`), `child` (any program that ends with its parent), `port_block`, `network` and
`private_network`, `disk`.
"""

from shoal.simulations.processes.run import (
    EXIT_CANNOT_RUN,
    EXIT_HELD,
    EXIT_USAGE,
    EXIT_VIOLATED,
    REAL_SCENARIOS,
    run_real,
)
from shoal.simulations.processes.scenario import RealScenario

__all__ = [
    "EXIT_CANNOT_RUN",
    "EXIT_HELD",
    "EXIT_USAGE",
    "EXIT_VIOLATED",
    "REAL_SCENARIOS",
    "RealScenario",
    "run_real",
]
