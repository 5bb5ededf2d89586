"""Every route of both listeners, with the scope that it requires."""

import re
from collections.abc import Callable

from quart_trio import QuartTrio

from shoal.api.facade.tokens import Scope
from tests.api.http_client import make_app, make_consul_app
from tests.api.memory_node import MemoryNode

OPEN = None
"""Requires no scope, even under ACLs."""

ROUTES: dict[str, dict[str, Scope | None]] = {
    "/v1/agent/self": {"GET": Scope.AGENT_READ},
    "/v1/agent/members": {"GET": Scope.NODE_READ},
    "/v1/agent/servers": {"GET": Scope.AGENT_READ, "PUT": Scope.AGENT_WRITE, "POST": Scope.AGENT_WRITE},
    "/v1/agent/join": {"PUT": OPEN, "POST": OPEN},
    "/v1/agent/force-leave": {"PUT": Scope.AGENT_WRITE, "POST": Scope.AGENT_WRITE},
    "/v1/agent/health": {"GET": OPEN},
    "/v1/status/leader": {"GET": OPEN},
    "/v1/status/peers": {"GET": OPEN},
    "/v1/regions": {"GET": OPEN},
    "/v1/metrics": {"GET": Scope.AGENT_READ},
    "/v1/agent/monitor": {"GET": Scope.AGENT_READ},
    "/v1/event/stream": {"GET": Scope.SERVICE_READ},
    "/v1/services": {"GET": Scope.SERVICE_READ},
    "/v1/service/": {"GET": Scope.SERVICE_READ},
    "/v1/service/<path:name>": {"GET": Scope.SERVICE_READ},
    "/v1/cluster/identity": {"GET": OPEN},
    "/v1/cluster/members": {"GET": Scope.NODE_READ},
    "/v1/cluster/explain/<path:node>": {"GET": Scope.NODE_READ},
    "/v1/cluster/status": {"GET": Scope.NODE_READ},
    "/v1/cluster/rtt": {"GET": Scope.NODE_READ},
    "/v1/cluster/owner": {"GET": Scope.NODE_READ},
    "/v1/cluster/logs": {"GET": Scope.AGENT_READ},
    "/v1/cluster/debug": {"GET": Scope.ADMIN},
    "/v1/cluster/events": {"GET": Scope.NODE_READ},
    "/v1/cluster/history": {"GET": Scope.NODE_READ},
    "/v1/cluster/journal": {"GET": Scope.NODE_READ},
    "/v1/cluster/user-events": {"GET": Scope.EVENT_READ, "POST": Scope.EVENT_WRITE},
    "/v1/cluster/queries": {"GET": Scope.EVENT_WRITE, "POST": Scope.EVENT_WRITE},
    "/v1/cluster/queries/<query_id>/response": {"POST": Scope.EVENT_WRITE},
    "/v1/cluster/queries/<query_id>/decline": {"POST": Scope.EVENT_WRITE},
    "/v1/cluster/messages": {"GET": Scope.EVENT_READ, "POST": Scope.EVENT_WRITE},
    "/v1/cluster/messages/<message_id>/ack": {"POST": Scope.EVENT_READ},
    "/v1/cluster/messages/<message_id>/requeue": {"POST": Scope.EVENT_READ},
    "/v1/cluster/force-leave": {"POST": Scope.ADMIN},
    "/v1/cluster/maintenance": {"GET": Scope.NODE_READ, "PUT": Scope.ADMIN},
    "/v1/cluster/leave": {"POST": Scope.ADMIN},
    "/v1/cluster/reload": {"POST": Scope.ADMIN},
    "/v1/cluster/tags": {"GET": Scope.NODE_READ, "PUT": Scope.ADMIN},
    "/v1/cluster/keys": {"GET": Scope.ADMIN, "POST": Scope.ADMIN},
    "/v1/cluster/keys/<key_id>/use": {"POST": Scope.ADMIN},
    "/v1/cluster/keys/<key_id>/retire": {"POST": Scope.ADMIN},
    "/v1/cluster/keys/rotate": {"POST": Scope.ADMIN},
    "/v1/cluster/revocations": {"GET": Scope.NODE_READ, "POST": Scope.ADMIN},
    "/v1/cluster/license": {"GET": Scope.NODE_READ, "PUT": Scope.ADMIN},
    "/v1/cluster/sign-in/codes": {"POST": Scope.ADMIN},
    "/v1/cluster/sign-in": {"POST": OPEN},
    "/v1/cluster/tokens": {"GET": Scope.ADMIN, "POST": Scope.ADMIN},
    "/v1/cluster/tokens/<token_id>": {"DELETE": Scope.ADMIN},
    "/v1/cluster/token-grants": {"POST": Scope.ADMIN},
    "/v1/cluster/join-tokens": {"GET": Scope.ADMIN, "POST": Scope.ADMIN},
    "/v1/cluster/join-tokens/<token_id>": {"DELETE": Scope.ADMIN},
    "/v1/cluster/services": {"GET": Scope.SERVICE_READ},
    "/v1/cluster/services/<path:name>": {"GET": Scope.SERVICE_READ},
    "/v1/cluster/nodes": {"GET": Scope.SERVICE_READ},
    "/v1/cluster/nodes/<path:node>": {"GET": Scope.SERVICE_READ},
    "/v1/cluster/targets": {"GET": Scope.NODE_READ},
    "/v1/cluster/expectations": {"GET": Scope.SERVICE_READ},
    "/v1/cluster/expectations/<path:name>": {"PUT": Scope.ADMIN, "DELETE": Scope.ADMIN},
    "/v1/cluster/registrations": {"GET": Scope.SERVICE_READ, "PUT": Scope.SERVICE_WRITE},
    "/v1/cluster/registrations/<path:service_id>": {"DELETE": Scope.SERVICE_WRITE},
    "/v1/cluster/maintenance/<path:service_id>": {"PUT": Scope.SERVICE_WRITE},
    "/v1/cluster/heartbeats/<path:service_id>": {"PUT": Scope.SERVICE_WRITE},
    "/v1/peers": {"GET": Scope.PEERS_READ, "POST": Scope.PEERS_WRITE},
    "/v1/peers/self": {"DELETE": Scope.ADMIN},
    "/v1/peers/<path:peer_id>": {"GET": Scope.PEERS_READ, "PUT": Scope.PEERS_WRITE, "DELETE": Scope.PEERS_WRITE},
    "/ui": {"GET": OPEN},
    "/ui/": {"GET": OPEN},
    "/ui/<path:name>": {"GET": OPEN},
    "/": {"GET": OPEN},
    "/openapi.json": {"GET": OPEN},
    "/docs": {"GET": OPEN},
    "/livez": {"GET": OPEN},
    "/readyz": {"GET": OPEN},
    "/metrics": {"GET": Scope.NODE_READ},
}

NATIVE_ROUTES = {
    rule: methods
    for rule, methods in ROUTES.items()
    if rule.startswith(("/v1/cluster/", "/livez", "/readyz", "/metrics"))
}

CONSUL_ROUTES: dict[str, dict[str, Scope | None]] = {
    "/openapi.json": {"GET": OPEN},
    "/docs": {"GET": OPEN},
    "/ui": {"GET": OPEN},
    "/ui/": {"GET": OPEN},
    "/ui/<path:name>": {"GET": OPEN},
    "/": dict.fromkeys(("GET", "PUT", "POST", "DELETE"), OPEN),
    "/v1/agent/self": {"GET": Scope.AGENT_READ},
    "/v1/agent/members": {"GET": Scope.NODE_READ},
    "/v1/agent/services": {"GET": Scope.SERVICE_READ},
    "/v1/agent/checks": {"GET": Scope.SERVICE_READ},
    "/v1/agent/metrics": {"GET": Scope.AGENT_READ},
    "/v1/agent/host": {"GET": Scope.AGENT_READ},
    "/v1/agent/health/service/id/<rest:service_id>": {"GET": Scope.SERVICE_READ},
    "/v1/agent/health/service/name/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/agent/monitor": {"GET": Scope.AGENT_READ},
    "/v1/agent/leave": {"PUT": Scope.ADMIN},
    "/v1/agent/reload": {"PUT": Scope.AGENT_WRITE},
    "/v1/agent/token/<rest:kind>": {"PUT": Scope.AGENT_WRITE},
    "/v1/agent/join/<rest:address>": {"GET": Scope.AGENT_WRITE, "PUT": Scope.AGENT_WRITE},
    "/v1/agent/force-leave/<rest:node>": {"GET": Scope.AGENT_WRITE, "PUT": Scope.AGENT_WRITE},
    "/v1/agent/maintenance": {"PUT": Scope.AGENT_WRITE},
    "/v1/agent/service/<rest_of_service:service_id>": {"GET": Scope.SERVICE_READ},
    "/v1/agent/service/register": {"PUT": Scope.SERVICE_WRITE},
    "/v1/agent/service/deregister/<rest:service_id>": {"GET": Scope.SERVICE_WRITE, "PUT": Scope.SERVICE_WRITE},
    "/v1/agent/service/maintenance/<rest:service_id>": {"PUT": Scope.SERVICE_WRITE},
    "/v1/agent/check/register": {"PUT": Scope.SERVICE_WRITE},
    "/v1/agent/check/deregister/<rest:check_id>": {"GET": Scope.SERVICE_WRITE, "PUT": Scope.SERVICE_WRITE},
    "/v1/agent/check/pass/<rest:check_id>": {"GET": Scope.SERVICE_WRITE, "PUT": Scope.SERVICE_WRITE},
    "/v1/agent/check/warn/<rest:check_id>": {"GET": Scope.SERVICE_WRITE, "PUT": Scope.SERVICE_WRITE},
    "/v1/agent/check/fail/<rest:check_id>": {"GET": Scope.SERVICE_WRITE, "PUT": Scope.SERVICE_WRITE},
    "/v1/agent/check/update/<rest:check_id>": {"PUT": Scope.SERVICE_WRITE},
    "/v1/catalog/datacenters": {"GET": OPEN},
    "/v1/catalog/nodes": {"GET": Scope.NODE_READ},
    "/v1/catalog/services": {"GET": Scope.SERVICE_READ},
    "/v1/catalog/service/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/catalog/node/<rest:name>": {"GET": Scope.NODE_READ},
    "/v1/catalog/node-services/<rest:name>": {"GET": Scope.NODE_READ},
    "/v1/catalog/connect/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/catalog/gateway-services/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/catalog/register": {"PUT": Scope.SERVICE_WRITE},
    "/v1/catalog/deregister": {"PUT": Scope.SERVICE_WRITE},
    "/v1/health/node/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/health/checks/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/query/<rest:name>/execute": {"GET": Scope.SERVICE_READ},
    "/v1/query/<rest:name>/explain": {"GET": OPEN},
    "/v1/health/service/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/health/state/<rest:state>": {"GET": Scope.SERVICE_READ},
    "/v1/health/connect/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/health/ingress/<rest:name>": {"GET": Scope.SERVICE_READ},
    "/v1/coordinate/datacenters": {"GET": Scope.NODE_READ},
    "/v1/coordinate/nodes": {"GET": Scope.NODE_READ},
    "/v1/coordinate/node/<rest:name>": {"GET": Scope.NODE_READ},
    "/v1/coordinate/update": {"PUT": Scope.SERVICE_WRITE},
    "/v1/kv/<rest:key>": {"GET": OPEN, "PUT": OPEN, "DELETE": OPEN},
    "/v1/txn": {"PUT": OPEN},
    "/v1/agent/connect/authorize": {"POST": OPEN},
    "/v1/agent/connect/ca/leaf/<rest:name>": {"GET": OPEN},
    "/v1/agent/connect/ca/roots": {"GET": OPEN},
    "/v1/connect/ca/configuration": {"GET": OPEN, "PUT": OPEN},
    "/v1/connect/ca/roots": {"GET": OPEN},
    "/v1/discovery-chain/<rest:name>": {"GET": OPEN, "POST": OPEN},
    "/v1/event/list": {"GET": Scope.EVENT_READ},
    "/v1/event/fire/<rest:name>": {"PUT": Scope.EVENT_WRITE},
    "/v1/session/list": {"GET": OPEN},
    "/v1/session/node/<rest:node>": {"GET": OPEN},
    "/v1/session/info/<rest:id>": {"GET": OPEN},
    "/v1/session/create": {"PUT": OPEN},
    "/v1/session/destroy/<rest:id>": {"PUT": OPEN},
    "/v1/session/renew/<rest:id>": {"PUT": OPEN},
    "/v1/query": {"GET": OPEN, "POST": OPEN},
    "/v1/query/<rest_of_query:id>": {"GET": OPEN, "PUT": OPEN, "DELETE": OPEN},
    "/v1/config": {"PUT": OPEN},
    "/v1/config/<rest:entry>": {"GET": OPEN, "DELETE": OPEN},
    "/v1/connect/intentions": {"GET": OPEN, "POST": OPEN},
    "/v1/connect/intentions/match": {"GET": OPEN},
    "/v1/connect/intentions/check": {"GET": OPEN},
    "/v1/connect/intentions/<rest_of_intentions:id>": {"GET": OPEN, "PUT": OPEN, "DELETE": OPEN},
    "/v1/acl/<rest:rest>": {"GET": OPEN, "PUT": OPEN, "DELETE": OPEN, "POST": OPEN},
    "/v1/status/leader": {"GET": OPEN},
    "/v1/status/peers": {"GET": OPEN},
    **NATIVE_ROUTES,
}

STREAMS = ("/v1/cluster/events", "/v1/cluster/queries", "/v1/cluster/messages", "/v1/cluster/logs")
"""Native routes whose GET does not end."""

APPS: dict[str, tuple[Callable[[MemoryNode, bool], QuartTrio], dict[str, dict[str, Scope | None]]]] = {
    "http": (lambda view, acl: make_app(view, acl=acl), ROUTES),
    "consul": (make_consul_app, CONSUL_ROUTES),
}
"""How each app is made, and its routes."""

ARGUMENTS = {
    "/v1/cluster/rtt": "?to=n2",
    "/v1/cluster/owner": "?key=a",
    "/v1/cluster/logs": "?lines=512&follow=false",
    "/v1/agent/servers": "?address=127.0.0.1",
    "/v1/agent/force-leave": "?node=n2",
    "/v1/agent/maintenance": "?enable=true",
    "/v1/agent/service/maintenance/<rest:service_id>": "?enable=true",
    "/v1/agent/monitor": "?loglevel=none&log_level=none",
    "/v1/event/stream": "?topic=Service&index=none",
    "/v1/connect/intentions/match": "?by=source&name=web",
    "/v1/connect/intentions/check": "?source=web&destination=db",
}
"""What a request needs to reach the scope check, to have an effect, or to end."""


def concrete(rule: str, segment: str) -> str:
    """Replace a rule's parameters by a segment."""
    return re.sub(r"<[^>]+>", lambda _: segment, rule)
