"""The command line, `python -m shoal.benchmarks KIND [options]`, with one subcommand per benchmark."""

from collections.abc import Sequence

import click

from shoal.cli.lazy_group import LazyGroup

INTERRUPTED = 130
"""128 + SIGINT, as shells report it."""

COMMANDS = {
    "report": ("shoal.benchmarks.report.command:command", "Measure the published figures and regenerate their pages."),
    "compare": ("shoal.benchmarks.compare.command:command", "Compare Shoal with Serf and kinship in real clusters."),
    "largest": ("shoal.benchmarks.largest.command:command", "Simulate a cluster of 10,000 members."),
    "flood": ("shoal.benchmarks.flood.command:command", "Measure the memory of an agent under hostile clients."),
    "discovery": ("shoal.benchmarks.discovery.command:command", "Measure changes to the catalog, and loading it."),
    "restart": ("shoal.benchmarks.restart.command:command", "Count the lookups that fail while agents restart."),
    "dns": ("shoal.benchmarks.dns.command:command", "Compare the cost of DNS queries with Consul's."),
    "device": ("shoal.benchmarks.device:command", "Measure the memory, traffic and disk writes of an idle device."),
    "journal": ("shoal.benchmarks.journal:command", "Measure searches of a full journal."),
    "startup": ("shoal.benchmarks.startup:command", "Compare startup and HTTP costs with the previous release."),
    "simulator": ("shoal.benchmarks.simulator.command:command", "Measure the speed and accuracy of simulations."),
    "stalls": ("shoal.benchmarks.stalls.command:command", "Search for requests that stall the event loop."),
    "micro": ("shoal.benchmarks.micro.command:command", "Measure individual components of a node."),
    "check": ("shoal.benchmarks.check.command:command", "Check for performance regressions against a baseline."),
}
"""The name, import path and summary of each command. Commands return their exit code."""


class BenchmarkCommands(LazyGroup):
    """The commands of `python -m shoal.benchmarks`."""

    table = COMMANDS


@click.group(cls=BenchmarkCommands, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110})
def benchmarks() -> None:
    """Measure Shoal's performance. See docs/performance.md for the current results."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command line (default: the process's own); return its exit code."""
    try:
        code: int = benchmarks.main(args=arguments, prog_name="python -m shoal.benchmarks", standalone_mode=False)
    except click.ClickException as error:
        error.show()
        return error.exit_code
    except click.Abort:
        return INTERRUPTED
    return code
