"""The event types for front ends, which read the node's bus through `Facade.events`."""

from shoal.api.event_types import CheckFields, ServiceFields
from shoal.node.events.bus import RING_MAX, EventBus
from shoal.node.events.event import (
    MEMBERS,
    USER,
    CheckChange,
    Event,
    EventKind,
    EventsLost,
    Kinds,
    ServiceChange,
    UserEvent,
    parse_kinds,
)
from shoal.protocol.swim.effects import ChangeKind

__all__ = [
    "MEMBERS",
    "RING_MAX",
    "USER",
    "ChangeKind",
    "CheckChange",
    "Event",
    "EventBus",
    "EventKind",
    "EventsLost",
    "Kinds",
    "ServiceChange",
    "UserEvent",
    "parse_kinds",
]


def service_fields(change: ServiceChange) -> ServiceFields:
    """Serialize a service change, for the event stream and webhooks."""
    service = change.service
    fields: ServiceFields = {
        "node": change.node,
        "service": service.name,
        "service_id": service.id,
        "address": service.address,
        "port": service.port,
        "tags": service.tags,
        "meta": dict(service.meta),
    }
    if change.datacenter:
        fields["datacenter"] = change.datacenter
    return fields


def check_fields(change: CheckChange) -> CheckFields:
    """Serialize a check change, for the event stream and webhooks."""
    fields: CheckFields = {
        "node": change.node,
        "service": "" if change.service is None else change.service.name,
        "service_id": change.check.service_id,
        "check": change.check.name,
        "check_id": change.check.id,
        "previous": change.previous,
        "status": change.status,
        "output": change.check.output,
    }
    if change.datacenter:
        fields["datacenter"] = change.datacenter
    return fields
