"""The JSON fields of service and check events, which the event stream and webhooks share."""

from shoal.api.event_types import CheckFields, ServiceFields
from shoal.node.events.event import CheckChange, ServiceChange


def service_fields(change: ServiceChange) -> ServiceFields:
    """Serialize a service change."""
    service = change.service
    return {
        "node": change.node,
        "service": service.name,
        "service_id": service.id,
        "address": service.address,
        "port": service.port,
        "tags": service.tags,
        "meta": dict(service.meta),
    }


def check_fields(change: CheckChange) -> CheckFields:
    """Serialize a check change."""
    return {
        "node": change.node,
        "service": "" if change.service is None else change.service.name,
        "service_id": change.check.service_id,
        "check": change.check.name,
        "check_id": change.check.id,
        "previous": change.previous,
        "status": change.status,
        "output": change.check.output,
    }
