"""A script's environment and standard input. Everything named SERF_*, and the input of Serf's events, is as in Serf."""

import json
import os
import re
from collections.abc import Mapping

from shoal.agent.handlers.event import HandlerEvent, Origin
from shoal.api.facade.members import MemberView
from shoal.api.facade.serf_events import serf_tags
from shoal.node.events.event import CheckChange, ServiceChange

MEMBER_IDS_MAX = 4_096
"""Linux does not start a program with a variable above 128 KiB, so a longer list is left out."""
_WITHHELD = re.compile(r"SHOAL_(TOKEN|EVENT_.*|SELF_.*)|SERF_(TAG_.*|USER_(EVENT|LTIME)|QUERY_(NAME|LTIME))")
"""Not inherited: secrets (SHOAL_EVENT_HANDLERS may hold URLs), and another event's data."""


def environment(event: HandlerEvent, origin: Origin, inherited: Mapping[str, str]) -> dict[str, str]:
    """Return a script's complete environment."""
    kept = {name: value for name, value in inherited.items() if not _WITHHELD.fullmatch(name)}
    return kept | {name: _as_variable(value) for name, value in _event_variables(event, origin).items()}


def _as_variable(text: str) -> str:
    """Return a value that reaches the script as UTF-8 in any locale. A variable cannot hold a NUL, but a name can."""
    return os.fsdecode(text.replace("\0", "\N{REPLACEMENT CHARACTER}").encode(errors="replace"))


def _event_variables(event: HandlerEvent, origin: Origin) -> dict[str, str]:
    variables = {
        "SERF_EVENT": event.kind,
        "SERF_SELF_NAME": origin.name,
        "SERF_SELF_ROLE": origin.tags.get("role", ""),
    }
    for key, value in origin.tags.items():
        variables["SERF_TAG_" + re.sub(r"[^A-Za-z0-9_]", "_", key).upper()] = value
    if event.kind == "user":
        variables |= {"SERF_USER_EVENT": event.name, "SERF_USER_LTIME": str(event.ltime)}
    elif event.kind == "query":
        variables |= {"SERF_QUERY_NAME": event.name, "SERF_QUERY_LTIME": str(event.ltime)}
    ids = [member.id for member in event.members]
    own = {
        "SHOAL_SELF_ID": origin.id,
        "SHOAL_EVENT_INDEX": str(event.index or ""),
        "SHOAL_EVENT_ID": event.id,
        "SHOAL_EVENT_SENDER": event.sender,
        "SHOAL_EVENT_SENDER_ID": event.sender_id,
        "SHOAL_EVENT_MEMBER_IDS": " ".join(ids) if len(ids) <= MEMBER_IDS_MAX else "",
    }
    if event.change is not None and (service := event.change.service) is not None:
        own |= {"SHOAL_EVENT_SERVICE": service.name, "SHOAL_EVENT_SERVICE_ID": service.id}
    if isinstance(event.change, CheckChange):
        own |= {"SHOAL_EVENT_CHECK": event.change.check.name, "SHOAL_EVENT_CHECK_ID": event.change.check.id}
    return variables | {name: value for name, value in own.items() if value}


def standard_input(event: HandlerEvent) -> bytes:
    """Return a line per member, a line of JSON for a service or check, or else the payload with a final newline."""
    if event.members:
        return "".join(map(_member_line, event.members)).encode()
    if event.change is not None:
        return json.dumps(_describe(event.change, event.sender_id)).encode() + b"\n"
    return event.payload if event.payload[-1:] in (b"", b"\n") else event.payload + b"\n"


def _member_line(member: MemberView) -> str:
    tags = ",".join(f"{key}={value}" for key, value in serf_tags(member).items())
    fields = (member.name, member.address.host, member.tags.get("role", ""), tags)
    return "\t".join(field.replace("\t", r"\t").replace("\n", r"\n") for field in fields) + "\n"


def _describe(change: ServiceChange | CheckChange, node_id: str) -> dict[str, object]:
    described: dict[str, object] = {"node": change.node, "node_id": node_id, "service": None}
    if (service := change.service) is not None:
        fields = {name: getattr(service, name) for name in ("id", "name", "address", "port", "tags")}
        described["service"] = fields | {"meta": dict(service.meta)}
    if isinstance(change, CheckChange):
        described["check"] = {
            "id": change.check.id,
            "name": change.check.name,
            "status": change.status and change.status.value,
            "previous": change.previous and change.previous.value,
            "output": change.check.output,
        }
    return described
