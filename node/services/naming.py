"""Default ids and names of services and checks, and the checks that a node makes itself."""

from collections.abc import Sequence
from dataclasses import replace

from shoal.node.services.checks.result import clip_text
from shoal.protocol.catalog.check import (
    NODE_MAINTENANCE_ID,
    SERVICE_MAINTENANCE_PREFIX,
    Check,
    CheckStatus,
    is_pending_id,
)
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

SERF_HEALTH_ID = "serfHealth"
"""The id of the check that the catalog shows of each member: whether it is alive."""
_DEFAULT_NOTES = "Maintenance mode is enabled for this {}, but no reason was provided. This is a default message."


def name_service(service: Service) -> Service:
    """Return a service with its name as id where it has none.

    Raises:
        InvalidRequest: it is out of bounds.
    """
    if not service.name:
        raise InvalidRequest("a service must have a name")
    return replace(service, id=service.id or service.name, meta=tuple(sorted(service.meta))).checked()


def name_checks(service: Service, checks: Sequence[CheckDefinition]) -> list[CheckDefinition]:
    """Return a service's checks with default ids and names where they have none, and long notes clipped.

    Of two checks with one id the last counts, as in Consul.

    Raises:
        InvalidRequest: one is out of bounds.
    """
    ids = [f"service:{service.id}" + (f":{number}" if len(checks) > 1 else "") for number in range(1, len(checks) + 1)]
    named = [
        replace(
            definition,
            id=definition.id or id,
            name=definition.name or f"Service '{service.name}' check",
            notes=clip_text(definition.notes),
            service_id=service.id,
        )
        for id, definition in zip(ids, checks, strict=True)
    ]
    return list({definition.id: check_definition(definition) for definition in named}.values())


def check_definition(definition: CheckDefinition) -> CheckDefinition:
    """Return a check with its name as id where it has none, and its times raised to the minimum.

    Raises:
        InvalidRequest: it is out of bounds, or its id is reserved for the node's own checks.
    """
    if not definition.name:
        raise InvalidRequest("a check must have a name")
    named = replace(definition, id=definition.id or definition.name)
    if named.id == SERF_HEALTH_ID or Check(named.id, named.name).is_maintenance or is_pending_id(named.id):
        raise InvalidRequest(f"the node itself makes the check {named.id!r}: give this one another id")
    named.begin()
    return named.checked()


def serf_health(is_failed: bool) -> Check:
    """Return the check that the catalog shows of each member: whether it is alive."""
    status = CheckStatus.CRITICAL if is_failed else CheckStatus.PASSING
    output = "Agent not live or unreachable" if is_failed else "Agent alive and reachable"
    return Check(SERF_HEALTH_ID, "Serf Health Status", status, output=output)


def maintenance_id(service_id: str | None) -> str:
    """Return the id of the maintenance of a service, or (None) of the node."""
    return NODE_MAINTENANCE_ID if service_id is None else SERVICE_MAINTENANCE_PREFIX + service_id


def maintenance_check(service_id: str | None, reason: str) -> Check:
    """Return the check that stands while a service, or (None) the node, is in maintenance: critical.

    Raises:
        InvalidRequest: the reason is no Unicode text.
    """
    what = "node" if service_id is None else "service"
    check = Check(
        maintenance_id(service_id),
        f"{what.capitalize()} Maintenance Mode",
        notes=reason or _DEFAULT_NOTES.format(what),
        service_id=service_id or "",
    )
    return check.checked()
