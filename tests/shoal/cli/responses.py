"""Sample API responses for the fake agent."""

import time
from typing import Any

import msgspec

from tests.shoal.cli.fake_agent import ID_1, ID_3, Reply, moment


def evidence(**changes: Any) -> dict[str, Any]:
    """Return the evidence about n3: suspected, then failed."""
    now = time.time()
    suspected = {
        "time": moment(now - 5), "change": "member-suspect", "status": "suspect", "incarnation": 7, "by": ["n1", "n2"],
        "paths": ["direct ping: no answer in 120 ms", "through n4: nack after 80 ms"],
        "rtt_s": 0.0012, "awareness": 2, "stall_s": 0.75, "text": "no path led to an answer",
    }  # fmt: skip
    failed = {
        "time": moment(now), "change": "member-failed", "status": "failed", "incarnation": 7, "by": [], "paths": [],
        "rtt_s": None, "awareness": 0, "stall_s": 0.0, "text": "",
    }  # fmt: skip
    return {
        "id": ID_3, "name": "n3", "address": "127.0.0.1:7943", "status": "failed", "forgotten": 4,
        "entries": [suspected, failed], "watched": False, "path": "ok", "fails_in_s": None,
    } | changes  # fmt: skip


def event(index: int, kind: str = "member-failed", status: str | None = "failed") -> bytes:
    """Return one event as the agent sends it."""
    data = {"index": index, "time": "2023-11-14T22:13:20.253Z", "event": kind, "id": ID_3, "name": "n3",
            "address": "127.0.0.1:7943", "incarnation": 7, "status": status}  # fmt: skip
    return b"id: %d\nevent: %b\ndata: %b\n\n" % (index, kind.encode(), msgspec.json.encode(data))


def stream(*pieces: bytes, holds: bool = False) -> Reply:
    """Return a stream that ends after the pieces, unless it holds."""
    return Reply(content_type="text/event-stream", pieces=pieces, holds=holds)


def service(name: str, passing: int = 0, warning: int = 0, critical: int = 0, *tags: str) -> dict[str, Any]:
    """Return a service as in the agent's answer."""
    return {"name": name, "tags": list(tags), "instances": passing + warning + critical,
            "passing": passing, "warning": warning, "critical": critical,
            "maintenance": 0, "maintenance_reasons": []}  # fmt: skip


def services_response(*services: dict[str, Any], **changes: Any) -> dict[str, Any]:
    """Return the whole response of /v1/cluster/services."""
    return {"index": 1, "services": list(services), "datacenters": ["dc1"], "problems": []} | changes


def instances_response(*instances: dict[str, Any], **changes: Any) -> dict[str, Any]:
    """Return the whole response of /v1/cluster/services/web."""
    return {"index": 1, "service": "web", "instances": list(instances), "datacenters": ["dc1"]} | changes


def check(id: str, status: str, text: str = "") -> dict[str, Any]:
    """Return a check as in the agent's answer."""
    return {"id": id, "name": id, "status": status, "notes": "", "output": text, "service_id": "", "kind": "ttl"}


def instance(node_id: str, node: str, status: str, *checks: dict[str, Any], **changes: Any) -> dict[str, Any]:
    """Return an instance as in the agent's answer."""
    return {"node": node, "node_id": node_id, "address": "10.0.0.1", "port": 80, "id": "web-1", "tags": ["v2"],
            "meta": {}, "status": status, "checks": list(checks),
            "service": "web", "maintenance": None, "datacenter": "dc1"} | changes  # fmt: skip


def revocation(id: str, revoked: bool = True, version: int = 1_763_000_001_234, issuer: str = ID_1) -> dict[str, Any]:
    """Return a revocation as in the agent's answer."""
    return {"id": id, "revoked": revoked, "version": version, "issuer": issuer, "at": "2025-11-13T02:13:21.234Z"}
