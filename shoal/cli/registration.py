"""The subcommands of `services`, which change the agent's own services or retire a lost one."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from shoal.api.answers.services import RegistrationAnswer
from shoal.cli.output import print_json, print_text
from shoal.cli.parameter import AddressParam, DurationParam, PathParam, TagParam
from shoal.cli.root import Failure
from shoal.cli.session import AGENT_OPTIONS, Session, agent_command
from shoal.client.error import ClientError, RefusedError
from shoal.protocol.address import check_host
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.escape import escape
from shoal.protocol.url_mask import mask_url
lazy from shoal.node.config.service_file import read_service_file  # the parsers are slow to import

CHECK_INTERVAL = "5s"


@click.command()
@click.argument("name", metavar="[NAME]", required=False)
@click.option(
    "--port", metavar="P", type=click.IntRange(0, 65_535), help="The service's port, or 0. Optional with --check-ttl."
)
@click.option("--id", "service_id", metavar="ID", default="", help="The instance's ID. Defaults to NAME.")
@click.option("--address", metavar="HOST", default="", help="The service's address. Defaults to the node's.")
@click.option("--tag", "tags", metavar="T", multiple=True, help="Add a tag. Repeatable.")
@click.option("--meta", metavar="K=V", type=TagParam(), multiple=True, help="Add metadata. Repeatable.")
@click.option("--check-http", metavar="URL", multiple=True, help="Check that URL responds with a 2xx status.")
@click.option("--check-tcp", metavar="ADDR", type=AddressParam(), multiple=True,
              help="Check that host:port accepts connections.")  # fmt: skip
@click.option("--check-ttl", type=DurationParam(), help="Require a `shoal services heartbeat` at least this often.")
@click.option("--check-interval", type=DurationParam(), default=CHECK_INTERVAL, show_default=True,
              help="How often to run the HTTP and TCP checks.")  # fmt: skip
@click.option("--file", metavar="FILE", type=PathParam(), help="Register the services in a TOML, JSON or HCL file.")
@agent_command
def register(session: Session, file: Path | None, **flags: Any) -> None:
    """Register a service with the agent, replacing any service with the same ID.

    The agent stores the service, runs its checks and tells the cluster. A new check is critical until it first passes.
    A file has the format of the agent's own service definitions. If one service is rejected, none is registered.

    \b
    Examples:
      shoal services register web --port 8080 --tag v1 \\
        --check-http http://127.0.0.1:8080/health
      shoal services register worker --check-ttl 30s
      shoal services register --file web.json
    """
    warnings: tuple[str, ...] = ()
    if file is None:
        definitions = [_read_flags(**flags)]
    else:
        ctx = click.get_current_context()
        if any(ctx.get_parameter_source(one) is ParameterSource.COMMANDLINE for one in flags.keys() - AGENT_OPTIONS):
            raise click.UsageError("pass either --file or NAME with its options, not both")
        definitions, warnings = read_service_file(file)
        for warning in warnings:
            print_text(f"shoal: {escape(warning)}", err=True)
    registered = _send(session, definitions)
    for one in registered:
        for warning in one.get("warnings", ()):
            if not any(shown.endswith(warning) for shown in warnings):  # the agent repeats those about the file
                print_text(f"shoal: {escape(warning)}", err=True)
        if not session.as_json:
            is_waiting = any(check["status"] == CheckStatus.CRITICAL and not check["output"] for check in one["checks"])
            note = "; it is critical until its checks pass" if is_waiting and not one["maintenance"] else ""
            print_text(escape(f"registered {one['id']}{note}"))
    if session.as_json:
        print_json(registered)


def _send(session: Session, definitions: list[dict[str, Any]]) -> list[RegistrationAnswer]:
    """Register all of the services in one request, so that the agent accepts all or none."""
    path = "/v1/cluster/registrations"
    if len(definitions) == 1:  # an error about a single service need not name it
        return [session.client.request("PUT", path, body=definitions[0], answer=RegistrationAnswer)]
    return session.client.request("PUT", path, body=definitions, answer=list[RegistrationAnswer])


def _read_flags(**flags: Any) -> dict[str, Any]:
    """Return the body of a registration."""
    if not flags["name"] or (flags["port"] is None and flags["check_ttl"] is None):
        raise click.UsageError("pass NAME with --port or --check-ttl, or pass --file")
    for name in ("check_interval", "check_ttl"):
        if flags[name] == 0:
            raise click.BadParameter("must be greater than 0", param_hint=f"--{name.replace('_', '-')}")
    for url in flags["check_http"]:
        if not url.lower().startswith(("http://", "https://")):
            message = f"{mask_url(url)!r} does not start with http:// or https://"
            raise click.BadParameter(message, param_hint="--check-http")
        with suppress(ValueError):  # a check accepts more URLs than urlsplit does
            parts = urlsplit(url)
            _check_host(parts.hostname or "", "--check-http", has_port=parts.port is not None)
    _check_host(flags["address"], "--address", has_port=True)
    if ":" in (address := flags["address"]):
        try:
            IPv6Address(address)
        except ValueError:
            message = f"{address!r} is not a host name or an IP address: leave out the scheme, brackets and port"
            raise click.BadParameter(message, param_hint="--address") from None
    interval = f"{flags['check_interval']:f}s"
    checks = [{kind: target, "interval": interval} for kind in ("http", "tcp") for target in flags[f"check_{kind}"]]
    if flags["check_ttl"]:
        checks.append({"ttl": f"{flags['check_ttl']:f}s"})
    copied = {name: flags[name] for name in ("name", "address", "tags")}
    return {
        **copied,
        "port": flags["port"] or 0,
        "id": flags["service_id"],
        "meta": dict(flags["meta"]),
        "checks": checks,
    }


def _check_host(host: str, option: str, *, has_port: bool) -> None:
    try:
        check_host(host, has_port=has_port)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint=option) from None


@click.command()
@click.argument("service_id", metavar="ID")
@agent_command
def deregister(session: Session, service_id: str) -> None:
    """Remove a service and its checks from the agent.

    A service that a configuration file defines comes back at the next reload or restart.

    If the agent has no service with this ID, a lost service of that name is retired instead. To retire one without the
    risk of removing an instance, use `shoal services retire`.

    \b
    Example:
      shoal services deregister web
    """
    with suggesting_ids(session, service_id):
        session.report(session.client.deregister(service_id), f"deregistered {service_id}")


@click.command()
@click.argument("name", metavar="NAME")
@agent_command
def retire(session: Session, name: str) -> None:
    """Retire a lost service, so that it no longer counts as down.

    Run this on any agent in the service's datacenter. If none is alive, any other agent will do. It never removes an
    instance, and fails unless the service is lost.

    \b
    Example:
      shoal services retire web
    """
    session.report(session.client.retire_service(name), f"retired {name}")


@click.command()
@click.argument("service_id", metavar="ID")
@click.option("--status", type=click.Choice(["passing", "warning", "critical"]), default="passing", show_default=True,
              help="The status to report.")  # fmt: skip
@click.option("--output", metavar="TEXT", default="", help="The text that listings show for the check.")
@agent_command
def heartbeat(session: Session, service_id: str, status: str, output: str) -> None:
    """Report the status of a service that has a TTL check.

    \b
    Examples:
      shoal services heartbeat worker
      shoal services heartbeat worker --status critical --output 'disk full'
    """
    with suggesting_ids(session, service_id):
        session.report(session.client.heartbeat(service_id, status, output), f"reported {service_id} as {status}")


@contextmanager
def suggesting_ids(session: Session, service_id: str) -> Iterator[None]:
    """If an unknown ID is the name of a service, list the IDs of its instances in the error.

    The name cannot stand in for the ID, because it is also the default ID: a repeated `deregister web` would remove
    `web` and then `web-2`.
    """
    try:
        yield
    except RefusedError as error:
        if error.status == 404:
            with suppress(ClientError):  # the token may lack service:read
                registered = session.client.registrations()["registrations"]
                ids = [one["id"] for one in registered if one["service"] == service_id]
                if ids and service_id not in ids:
                    raise Failure(f"{service_id!r} is a service name: pass an instance ID ({', '.join(ids)})") from None
        raise
