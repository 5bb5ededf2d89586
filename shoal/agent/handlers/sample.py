"""Made-up events, with which `shoal handlers test` tries a handler."""

import os
import time
import uuid
from collections.abc import Mapping

from shoal.agent.handlers.event import HandlerEvent
from shoal.api.facade.members import MemberView
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.config.selector import CHECK_KINDS, SERVICE_KINDS
from shoal.node.events.event import CheckChange, ServiceChange, ServiceChangeKind
from shoal.node.version import VERSION
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.ulid import ULID_SIZE, MemberId, format_ulid

SAMPLE_NAME = "example"
SAMPLE_ID = MemberId(bytes(ULID_SIZE))
SAMPLE_ADDRESS = Address("192.0.2.1", DEFAULT_GOSSIP_PORT)
"""Reserved for documentation, so that a script cannot act on a real host."""
_STATUSES = {
    "member-suspect": Status.SUSPECT,
    "member-failed": Status.FAILED,
    "member-leave": Status.LEFT,
    "member-reap": Status.LEFT,
}


def sample_event(kind: str, name: str, payload: str, member: str, tags: Mapping[str, str]) -> HandlerEvent:
    """Return an event of this kind that is about `member`, or was sent by it."""
    now, id, name = time.time(), format_ulid(SAMPLE_ID), name or SAMPLE_NAME
    index = int(now * 1000)
    if kind.startswith("member-"):
        status = _STATUSES.get(kind, Status.ALIVE)
        view = MemberView(
            id=id, name=member, region="global", datacenter="dc1", address=SAMPLE_ADDRESS, status=status,
            serf_status=Status.ALIVE if status is Status.SUSPECT else status, tags=tags, incarnation=1, begun=1,
            public_key=b"", protocol_range=(1, 1, 1), version=VERSION, license_id="", display_name="", is_local=False,
            since=now, first_seen=now, rtt_s=None, created_at=0,
        )  # fmt: skip
        return HandlerEvent(kind, index, now, (view,))
    if kind in (*SERVICE_KINDS, *CHECK_KINDS):
        return HandlerEvent(kind, index, now, sender=member, sender_id=id, change=_change(kind, name, member))
    index, event_id = (index, str(uuid.uuid4())) if kind == "user" else (0, "")
    return HandlerEvent(
        kind, index, now, name=name, payload=os.fsencode(payload), ltime=1, id=event_id, sender=member, sender_id=id
    )


def _change(kind: str, name: str, node: str) -> ServiceChange | CheckChange:
    service = Service(name, name, address=SAMPLE_ADDRESS.host, port=8080)
    if kind in SERVICE_KINDS:
        return ServiceChange(ServiceChangeKind(kind), format_ulid(SAMPLE_ID), node, service)
    status = None if kind == "check-removed" else CheckStatus(kind.removeprefix("check-"))
    previous = CheckStatus.CRITICAL if status is CheckStatus.PASSING else CheckStatus.PASSING
    check = Check(name, name, status or previous, service_id=name)
    return CheckChange(format_ulid(SAMPLE_ID), node, service, check, previous, status)
