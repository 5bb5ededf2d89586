"""The command line of the simulator.

Reading order: `root` (the table of lazily imported commands), `arguments` and `run_options` (options and their
validation), `printing` (output), then one file per command.
"""

from typing import NoReturn

lazy from shoal.simulations.cli.root import start


def main() -> NoReturn:
    """Run the command line. Exit codes: 0 success, 1 violation, 2 usage error, 130 interrupted."""
    start()
