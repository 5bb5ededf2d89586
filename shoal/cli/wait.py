"""The `wait` command."""

from functools import partial

import click

from shoal.cli.completion import complete_services
from shoal.cli.output import json_option, print_json, print_text
from shoal.cli.parameter import DurationParam
from shoal.cli.root import Failure
from shoal.cli.session import connect, connection_options, name_commands
from shoal.client.error import ClientError
from shoal.client.waiting import wait_until_ready
from shoal.protocol.escape import escape


@click.command()
@click.option("--members", metavar="N", type=click.IntRange(min=1),
              help="Wait until at least N members are alive, including this agent.")  # fmt: skip
@click.option("--service", metavar="NAME", shell_complete=complete_services,
              help="Wait until the service NAME has a passing instance.")  # fmt: skip
@click.option("--datacenter", metavar="NAME",
              help="Count only members and instances in this datacenter. By default, all count.")  # fmt: skip
@click.option("--timeout", "timeout_s", type=DurationParam(), default="60s", show_default=True,
              help="How long to wait. 0 checks once.")  # fmt: skip
@connection_options
@json_option
def wait(
    members: int | None,
    service: str | None,
    datacenter: str | None,
    timeout_s: float,
    as_json: bool,
    **_connection: object,
) -> None:
    """Wait for the agent, for members or for a service. Exit with 1 on timeout.

    The agent does not have to be running yet, so a start script can call this right after launching it. With both
    --members and --service, both conditions must hold. With neither, it waits until the agent is ready, or until
    --datacenter has an alive member.

    \b
    Examples:
      shoal wait
      shoal wait --members 3 --timeout 2m
      shoal wait --service db && ./start-app
      shoal wait --service db --datacenter dc1
    """
    for option, name in (("service", service), ("datacenter", datacenter)):
        if name == "":
            raise click.BadParameter(f"the {option} name must not be empty", param_hint=f"--{option}")
    try:
        result = wait_until_ready(
            partial(connect, click.get_current_context()), members, service, timeout_s, datacenter
        )
    except ClientError as error:
        raise Failure(name_commands(str(error))) from None
    if as_json:
        print_json(result)
        return
    found = []
    if alive := result["members"]:
        where = f" in {datacenter}" if datacenter else ""
        found.append(f"1 member is alive{where}" if alive == 1 else f"{alive} members are alive{where}")
    if passing := result["instances"]:
        where = f" in {', '.join(result['datacenters'])}" if result["datacenters"] else ""
        found.append(f"{service} has {passing} passing instance{'' if passing == 1 else 's'}{where}")
    print_text(escape("; ".join(found) or "the agent is ready"))
