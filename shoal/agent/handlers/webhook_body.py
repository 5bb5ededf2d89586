"""The JSON body of a webhook request, and its delivery ID."""

from collections.abc import Mapping
from datetime import UTC, datetime
from hashlib import blake2b

import msgspec

from shoal.agent.handlers.event import HandlerEvent, Origin
from shoal.agent.handlers.webhook_slack import encode_slack
from shoal.api.facade.events import check_fields, service_fields
from shoal.api.facade.members import MemberView
from shoal.node.events.event import CheckChange, ServiceChange


def delivery_id(handler: str, event: HandlerEvent, origin: Origin) -> str:
    """Return an ID that is unique to the node, the handler and the event.

    A user event that is fetched again after a restart has another index, but must keep its delivery ID.
    """
    servers = [(member.id, member.name, str(member.address)) for member in event.members]
    identity = event.id or (event.kind, event.index, event.at, servers)
    return "msg_" + blake2b(msgspec.json.encode((origin.id, handler, identity)), digest_size=16).hexdigest()


def encode_event(event: HandlerEvent, origin: Origin, format: str = "json") -> bytes:
    """Return a Slack message, or the envelope that Standard Webhooks recommends, plus the node that sends it."""
    if format == "slack":
        return encode_slack(event, origin)
    return msgspec.json.encode(
        {
            "type": event.kind,
            "timestamp": datetime.fromtimestamp(event.at, UTC),
            "node": {"name": origin.name, "id": origin.id},
            "data": _describe(event),
        }
    )


def _describe(event: HandlerEvent) -> Mapping[str, object]:
    if isinstance(event.change, ServiceChange):
        return service_fields(event.change)
    if isinstance(event.change, CheckChange):
        return check_fields(event.change)
    if event.members:
        return {"members": [_describe_member(member) for member in event.members]}
    return {
        "id": event.id,
        "name": event.name,
        "payload": event.payload,
        "sender": event.sender,
        "sender_id": event.sender_id,
        "ltime": event.ltime,
    }


def _describe_member(member: MemberView) -> dict[str, object]:
    return {
        "id": member.id,
        "name": member.name,
        "address": str(member.address),
        "status": member.status,
        "region": member.region,
        "datacenter": member.datacenter,
        "tags": dict(member.tags),
    }
