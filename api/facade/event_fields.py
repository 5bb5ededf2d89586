"""The JSON fields of service and check events, which the event stream and webhooks share."""

from collections.abc import Mapping, Sequence
from typing import TypedDict

from shoal.node.events.event import CheckChange, ServiceChange
from shoal.protocol.catalog.check import CheckStatus


class ServiceFields(TypedDict):
    """A service instance that changed."""

    node: str
    service: str
    service_id: str
    address: str
    """Empty if the instance uses the address of its node."""
    port: int
    tags: Sequence[str]
    meta: Mapping[str, str]


class CheckFields(TypedDict):
    """A check whose status changed."""

    node: str
    service: str
    """Empty for a node check, as is `service_id`."""
    service_id: str
    check: str
    check_id: str
    previous: CheckStatus | None
    """Null if the check is new."""
    status: CheckStatus | None
    """Null if the check was removed."""
    output: str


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
