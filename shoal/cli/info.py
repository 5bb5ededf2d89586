"""Commands that show the agent itself: info and health."""

import click

from shoal.cli.output import print_json, print_pairs
from shoal.cli.root import Failure
from shoal.cli.session import JsonObject, Session, agent_command
from shoal.client.typed import convert, unexpected
from shoal.protocol.escape import escape

CONFIG_SHOWN = (
    "NodeName", "Region", "Datacenter", "Profile", "BindAddr", "AdvertiseAddrs", "DataDir", "LogLevel", "LeaveOnTerm",
)  # fmt: skip
"""The fields that describe this node. The others exist only for Nomad's clients."""
STATS_HIDDEN = frozenset({"raft", "nomad", "client"})
"""Groups that Nomad's clients expect, but that are always zero here."""


@click.command()
@agent_command
def info(session: Session) -> None:
    """Show the agent's identity, main settings and statistics. Use --json for the full output.

    \b
    Example:
      shoal info --json | jq .stats
    """
    identity = session.client.identity()
    agent = session.client.request("GET", "/v1/agent/self", answer=JsonObject)
    if not identity:
        raise unexpected("the identity is empty")
    if session.as_json:
        print_json({"identity": identity} | agent)
        return
    _print_group("identity", identity)
    config = agent.get("config")
    stats = agent.get("stats")
    if isinstance(config, dict):
        _print_group("config", {key: config[key] for key in CONFIG_SHOWN if key in config})
    for group, values in stats.items() if isinstance(stats, dict) else ():
        if group not in STATS_HIDDEN:
            _print_group(str(group), values)


@click.command()
@click.option(
    "--type", "kinds", type=click.Choice(["client", "server"]), multiple=True, help="Run only this Nomad check."
)
@click.option("--live", is_flag=True, help="Check liveness only (/livez), not readiness.")
@agent_command
def health(session: Session, kinds: tuple[str, ...], live: bool) -> None:
    """Check whether the agent is healthy, and exit with code 1 if it is not.

    \b
    Example:
      shoal health || echo "check the agent's log"
    """
    if live:
        session.report(session.client.request("GET", "/livez", answer=object), "the agent is running")
        return
    response = session.client.exchange("GET", "/v1/agent/health", [("type", kind) for kind in kinds])
    if response.status not in (200, 500):
        session.client.refuse(response)
    checks = convert(response.json(), dict[str, JsonObject])
    if not checks:  # otherwise any server that responds with `{}` would count as healthy
        raise unexpected("it has no health checks")
    if session.as_json:
        print_json(checks)
    bad = [str(check.get("message", "")) for check in checks.values() if check.get("ok") is not True]
    if bad:
        raise Failure(f"the agent is not healthy: {'; '.join(dict.fromkeys(bad))}")
    if not session.as_json:
        print_pairs((str(name), str(check.get("message", ""))) for name, check in checks.items())


def _print_group(title: str, values: object) -> None:
    if isinstance(values, dict) and values:
        click.echo(escape(title))
        print_pairs(((str(key), _text(value)) for key, value in values.items()), indent="  ")


def _text(value: object) -> str:
    """Format a JSON value on one line."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return ", ".join(_text(entry) for entry in value)
    if isinstance(value, dict):
        return ", ".join(f"{key} {_text(entry)}" for key, entry in value.items())
    return "" if value is None else str(value)
