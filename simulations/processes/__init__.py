"""Scenarios that check the simulator's guarantees against real agent processes, over HTTP.

Reading order: `scenario` (the definition and its environment), then any of `kill_and_return`, `rolling_restart`,
`partition_heal`, `lossy_network`, `connection_resets`, `paused_process`, `full_disk`; `checker` (the invariants),
`run_log` (the output), and `run`, which ties them together.

The benchmarks and tests also use the modules that start agents: `cluster`, `agent_process` (which extends
`shoal.up.child`), `agent_log`, `child` (other child processes), `port_block`, `network`, `delay_line`,
`private_network` and `disk`.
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
