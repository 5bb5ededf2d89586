"""The `maint` command."""

import click

from shoal.cli.output import NO_REASON, print_json, print_table, print_text
from shoal.cli.registration import suggesting_ids
from shoal.cli.root import Failure
from shoal.cli.session import Session, agent_command
from shoal.protocol.catalog.check import maintenance_reason


@click.command()
@click.option("--service", "service_id", metavar="ID", help="Apply to this service instead of the whole node.")
@click.option("--enable", is_flag=True, help="Start maintenance.")
@click.option("--disable", is_flag=True, help="End maintenance.")
@click.option("--reason", metavar="TEXT", help="With --enable, the reason that listings show.")
@agent_command
def maint(session: Session, service_id: str | None, enable: bool, disable: bool, reason: str | None) -> None:
    """Start or end maintenance for the agent's node or one of its services.

    A service in maintenance stays registered, but is left out of DNS answers and lists of passing instances.
    Maintenance of the node applies to all of its services. It lasts until you disable it, even across restarts.
    Enabling it again keeps the first reason.

    Without --enable or --disable, this shows what is in maintenance on the agent.

    \b
    Examples:
      shoal maint --enable --reason 'kernel upgrade'
      shoal maint --service web --enable
      shoal maint --disable
      shoal maint
    """
    if enable and disable:
        raise click.UsageError("pass either --enable or --disable, not both")
    if reason is not None and not enable:
        raise click.UsageError("--reason requires --enable")
    if service_id == "":
        raise click.BadParameter("the service ID must not be empty", param_hint="--service")
    if not enable and not disable:
        _show(session, service_id)
    elif service_id is None:
        node = session.client.set_maintenance(enable, reason or "")
        session.report(node, _describe("the node", maintenance_reason(node["reason"]) if node["enabled"] else None))
    else:
        with suggesting_ids(session, service_id):
            service = session.client.set_service_maintenance(service_id, enable, reason or "")
        state = service["maintenance"]
        message = _describe(f"service {service_id}", state["reason"] if state else None)
        if state and state["scope"] == "node":
            message = _describe(f"service {service_id} is still out of rotation, because the node", state["reason"])
        session.report(service, message)


def _describe(subject: str, reason: str | None) -> str:
    if reason is None:
        return f"{subject} is not in maintenance"
    return f"{subject} is in maintenance" + (f": {reason}" if reason else "")


def _show(session: Session, service_id: str | None) -> None:
    node = session.client.maintenance()
    registered = session.client.registrations()["registrations"]
    if service_id is not None and all(one["id"] != service_id for one in registered):
        raise Failure(f"no service with the ID {service_id!r} is registered on this agent")
    found = [{"scope": "node", "id": "", "reason": maintenance_reason(node["reason"])}] if node["enabled"] else []
    found += [
        {"scope": "service", "id": one["id"], "reason": state["reason"]}
        for one in registered
        if (state := one["maintenance"]) and state["scope"] == "service" and service_id in (None, one["id"])
    ]
    if session.as_json:
        print_json(found)
    elif found:
        rows = [(f"{one['scope']} {one['id']}".rstrip(), one["reason"] or NO_REASON) for one in found]
        print_table(("In maintenance", "Reason"), rows)
    else:
        print_text("nothing on this agent is in maintenance" if service_id is None else "it is not in maintenance")
