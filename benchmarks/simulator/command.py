"""`python -m benchmarks simulator`."""

import json

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.figure import Figure, format_figures
from shoal.benchmarks.simulator.accuracy import measure_accuracy
from shoal.benchmarks.simulator.speed import measure_speed
from shoal.benchmarks.simulator.twins import measure_twins
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.network import why_not


@click.command("simulator")
@click.option("--only", type=click.Choice(["speed", "asyncio", "accuracy"]), help="Measure only this.")
@tiny_option
@json_option
def command(only: str | None, is_tiny: bool, as_json: bool) -> int:
    """Measure `shoal.testing.simulate` on the loss of a zone. Each part takes about five minutes.

    speed measures its CPU time and memory. asyncio compares an asyncio program with its Trio twin. accuracy compares
    detection times with those of 12 real agents, and needs root, ip and nft.
    """
    if only in (None, "accuracy") and (reason := why_not()):
        raise click.ClickException(f"{reason}: pass --only speed or --only asyncio")
    machine = this_machine()
    figures: list[Figure] = []
    with signals_interrupt():
        if only in (None, "speed"):
            figures += measure_speed(3, 6) if is_tiny else measure_speed(60, 200)
        if only in (None, "asyncio"):
            figures += measure_twins([3], rounds=1) if is_tiny else measure_twins([6, 30], rounds=3)
        if only in (None, "accuracy"):
            figures += measure_accuracy(rounds=1 if is_tiny else 5)
    if as_json:
        print(json.dumps({"machine": machine.as_json(), "figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0
