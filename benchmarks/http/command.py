"""`python -m benchmarks http [--only routes|tokens|turns|alarm] [--rounds N] [--alarm-s SECONDS] ...`."""

import json
from dataclasses import replace

import click

from shoal.benchmarks.arguments import Seconds, json_option, tiny_option
from shoal.benchmarks.figure import Figure, format_figures
from shoal.benchmarks.http.alarm import Alarm, AlarmScale, watch_alarms
from shoal.benchmarks.http.route import RouteComparison, RouteScale, compare_routes, format_comparisons
from shoal.benchmarks.http.tokens import TokenComparison, compare_tokens
from shoal.benchmarks.http.turn import MEMBER_COUNT, measure_turns
from shoal.benchmarks.http_load import best_client
from shoal.simulations.machine import this_machine

ALARM_S = 300.0
TINY_ALARM_S = 3.0


@click.command("http")
@click.option("--only", type=click.Choice(["routes", "tokens", "turns", "alarm"]), help="Run only this part.")
@click.option("--rounds", type=click.IntRange(1, 1_000), metavar="N",
              help=f"How many times to load each route (default: {RouteScale.full().rounds}).")  # fmt: skip
@click.option("--connections", multiple=True, type=click.IntRange(1, 256), metavar="N",
              help="Load the routes over N connections. Repeatable (default: 1, 16 and 256).")  # fmt: skip
@click.option("--alarm-s", type=Seconds(), metavar="SECONDS",
              help=f"Duration of each load in the alarm part (default: {ALARM_S:g}).")  # fmt: skip
@tiny_option
@json_option
def command(
    only: str | None,
    rounds: int | None,
    connections: tuple[int, ...],
    alarm_s: float | None,
    is_tiny: bool,
    as_json: bool,
) -> int:
    """Measure HTTP throughput and failure detection under load.

    \b
    routes  requests per second, compared with a bare ASGI application
    tokens  a cached read with a cluster token, compared with a local token
    turns   the longest time that a large response blocks the event loop
    alarm   false suspicions in a cluster under HTTP load

    Load comes from wrk if it is installed (Debian: apt-get install wrk), and otherwise from a slower built-in client.
    """
    machine = this_machine()
    if not as_json:
        print(machine.as_line(), flush=True)
    client, comparisons = best_client()[0], list[RouteComparison]()
    routes = RouteScale.tiny() if is_tiny else RouteScale.full()
    routes = replace(routes, connection_counts=connections or routes.connection_counts, rounds=rounds or routes.rounds)
    if only in (None, "routes"):
        client, comparisons = compare_routes(routes)
        if not as_json:
            print(f"\nroutes, loaded by {client}\n{format_comparisons(comparisons)}", flush=True)
    tokens: TokenComparison | None = None
    if only in (None, "tokens"):
        tokens = compare_tokens(routes.rounds, routes.load_s)
        if not as_json:
            print(f"\ntokens, loaded by {client}\n{tokens.format()}", flush=True)
    turns: list[Figure] = []
    if only in (None, "turns"):
        member_count, turn_rounds = (20, 1) if is_tiny else (MEMBER_COUNT, 3)
        turns = measure_turns(member_count, turn_rounds)
        if not as_json:
            print(f"\nlongest event loop stall, {member_count:,} members\n{format_figures(turns)}", flush=True)
    alarms: list[Alarm] = []
    if only in (None, "alarm"):
        scale = AlarmScale.tiny(alarm_s or TINY_ALARM_S) if is_tiny else AlarmScale.full(alarm_s or ALARM_S)
        for alarm in watch_alarms(scale):
            alarms.append(alarm)
            if not as_json:
                print(f"\nalarm: {alarm.title}\n{format_figures(alarm.figures)}", flush=True)
    if as_json:
        report = {
            "machine": machine.as_json(),
            "is_tiny": is_tiny,
            "client": client,
            "routes": [one.as_json() for one in comparisons],
            "tokens": None if tokens is None else tokens.as_json(),
            "turns": [one.as_json() for one in turns],
            "alarm": [one.as_json() for one in alarms],
        }
        print(json.dumps(report, indent=2))
    return 0
