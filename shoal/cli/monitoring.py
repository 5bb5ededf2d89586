"""The `config monitoring` command, which writes the files for Prometheus, Alertmanager and Grafana."""

from pathlib import Path

import click

from shoal.cli.output import print_json, print_text
from shoal.cli.parameter import PathParam
from shoal.cli.session import Session, agent_command, repeat_connection_options
from shoal.node.process.shell import escape_message
from shoal.protocol.address import split_host_port
from shoal.protocol.escape import escape
lazy from shoal.monitoring.directory import write_directory
lazy from shoal.monitoring.files import render_files
lazy from shoal.monitoring.next_steps import list_steps, list_warnings
lazy from shoal.monitoring.shared_name import find_shared_name
lazy from shoal.monitoring.survey import survey_cluster

DEFAULT_DIRECTORY = Path("monitoring")
OUTCOMES = {
    "created": "created {path}",
    "unchanged": "{path} is up to date",
    "updated": "updated {path}",
    "kept": "kept your {path}",
    "conflict": "kept your {path}, and wrote the new version to {path}.new",
}


def _check_addresses(_ctx: click.Context, _option: click.Parameter, addresses: tuple[str, ...]) -> tuple[str, ...]:
    for text in addresses:
        try:
            split_host_port(text, default_port=0)
        except ValueError as error:
            raise click.BadParameter(str(error)) from None
    return addresses


@click.command(short_help="Write the files for Prometheus, Alertmanager and Grafana.")
@click.argument("directory", metavar="[DIR]", type=PathParam(), required=False)
@click.option(
    "--discovery-address",
    "addresses",
    metavar="HOST[:PORT]",
    multiple=True,
    callback=_check_addresses,
    help="Where Prometheus always finds an agent, such as a Kubernetes Service or 127.0.0.1. Repeatable. "
    "Default: the seeds that are DNS names, or else the addresses of a few hosts.",
)
@agent_command
def monitoring(session: Session, directory: Path | None, addresses: tuple[str, ...]) -> None:
    """Write the files with which Prometheus, Alertmanager and Grafana monitor the agent's cluster.

    DIR, which defaults to ./monitoring, receives prometheus.yml, alerts.yml, alertmanager.yml and grafana.json, and
    shoal-ca.pem if the cluster uses TLS. The command writes no secrets and changes nothing in the cluster. It ends with
    a list of the remaining steps, such as creating Prometheus's token.

    Run it again after upgrading every agent. A file that you have edited is kept, and
    any new version is written beside it as NAME.new.

    \b
    Examples:
      shoal config monitoring
      shoal config monitoring /etc/prometheus --http https://10.0.0.1:4646 --ca-file ca.pem
    """
    ctx = click.get_current_context()
    directory = directory or DEFAULT_DIRECTORY
    has_client_certificate = ctx.params["client_cert"] is not None
    ca_file = ctx.params["ca_file"]
    survey = survey_cluster(session.client, ca_file, has_client_certificate=has_client_certificate, addresses=addresses)
    shared_name = find_shared_name(survey, session.client.url)
    outcomes = write_directory(directory, render_files(survey, shared_name))
    steps = list(list_steps(survey, directory, outcomes, repeat_connection_options(ctx)))
    warnings = list(list_warnings(survey))

    if session.as_json:
        print_json({"directory": str(directory), "files": outcomes, "steps": steps, "warnings": warnings})
        return
    for name, outcome in outcomes.items():
        print_text(escape(OUTCOMES[outcome].format(path=directory / name)))
    sources = ", ".join([*(one.address for one in survey.lasting), *(agent.name for agent in survey.sources)])
    print_text(escape(f"Prometheus will discover its targets through {sources}"))
    for warning in warnings:
        print_text(f"shoal: warning: {escape(warning)}", err=True)
    print_text("\nNext steps:")
    for number, step in enumerate(steps, start=1):
        print_text(f"{number}. {escape_message(step)}", hanging=3)
