"""Every route with a GET, and a node on which each of them finds something."""

from collections.abc import Callable

from quart_trio import QuartTrio

from shoal.api.ui.bundle import load_bundle
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from tests.api.http_client import make_app, make_consul_app
from tests.api.memory_node import MemoryNode, member_id, place, remote_service
from tests.api.route_table import APPS as ACCESS
from tests.api.route_table import ARGUMENTS, concrete

APPS: dict[str, Callable[[MemoryNode, bool], QuartTrio]] = {
    "http": lambda view, acl: make_app(view, acl=acl),
    "consul": make_consul_app,
}

STREAM = "goes on until the client or the server ends it"
FILES = "reads files, in a thread"
CHANGE = "changes something, as clients of Consul 0.7 ask for it"
REFUSAL = "refuses every request"

SLOW: dict[str, dict[str, str]] = {
    "http": {
        "/v1/cluster/journal": FILES,
        "/v1/cluster/events": STREAM,
        "/v1/cluster/logs": STREAM,
        "/v1/cluster/queries": STREAM,
        "/v1/cluster/messages": STREAM,
        "/v1/event/stream": STREAM,
        "/v1/agent/monitor": STREAM,
        "/v1/service/": REFUSAL,
    },
    "consul": {
        "/v1/cluster/journal": FILES,
        "/v1/cluster/events": STREAM,
        "/v1/cluster/logs": STREAM,
        "/v1/cluster/queries": STREAM,
        "/v1/cluster/messages": STREAM,
        "/v1/agent/monitor": STREAM,
        "/v1/agent/host": FILES,
        "/v1/agent/join/<rest:address>": CHANGE,
        "/v1/agent/force-leave/<rest:node>": CHANGE,
        "/v1/agent/service/deregister/<rest:service_id>": CHANGE,
        "/v1/agent/check/deregister/<rest:check_id>": CHANGE,
        "/v1/agent/check/pass/<rest:check_id>": CHANGE,
        "/v1/agent/check/warn/<rest:check_id>": CHANGE,
        "/v1/agent/check/fail/<rest:check_id>": CHANGE,
        "/v1/agent/connect/ca/leaf/<rest:name>": REFUSAL,
        "/v1/agent/connect/ca/roots": REFUSAL,
        "/v1/connect/ca/configuration": REFUSAL,
        "/v1/connect/ca/roots": REFUSAL,
        "/v1/discovery-chain/<rest:name>": REFUSAL,
        "/v1/connect/intentions/<rest_of_intentions:id>": REFUSAL,
        "/v1/query/<rest_of_query:id>": REFUSAL,
        "/v1/acl/<rest:rest>": REFUSAL,
    },
}
"""GET routes that are not plain reads, by app and rule, with the reason."""

GIVEN: dict[str, str] = {
    "/ui/<path:name>": f"{load_bundle().version}/main.js",
    "/v1/agent/join/<rest:address>": "127.0.0.1",
    "/v1/catalog/node/<rest:name>": "n2",
    "/v1/catalog/node-services/<rest:name>": "n2",
    "/v1/cluster/explain/<path:node>": "n2",
    "/v1/config/<rest:entry>": "service-defaults",
    "/v1/coordinate/node/<rest:name>": "n1",
    "/v1/health/node/<rest:name>": "n2",
    "/v1/health/state/<rest:state>": "any",
    "/v1/peers/<path:peer_id>": member_id(2),
    "/v1/session/info/<rest:id>": "c60b0e06-0bf7-4a87-a5d3-3bb9e3f4f9b0",
}
"""Values of a rule's parameter; elsewhere it is `web`, a service of n1 and n2."""

RULES = {name: sorted(rule for rule, methods in ACCESS[name][1].items() if "GET" in methods) for name in APPS}
READS = [(name, rule) for name, rules in RULES.items() for rule in rules if rule not in SLOW[name]]


def target_of(rule: str, query: str = "") -> str:
    """Return a path of a rule at which something exists, with its mandatory parameters."""
    asked = "&".join(filter(None, (ARGUMENTS.get(rule, "").removeprefix("?"), query)))
    return concrete(rule, GIVEN.get(rule, "web")) + (f"?{asked}" if asked else "")


async def make_view(**config: object) -> MemoryNode:
    """Return a node with a service that n2 has too, and with coordinates. n2 offers its metrics."""
    view = MemoryNode(**config)
    await view.services.register_service(Service("web", "web", ("v1",)), [], replace_checks=False, token_id="")
    view.add_remote("n2", remote_service("web", tags=("v1", "v2")))
    view.add_remote("n2", remote_service(METRICS_ID, AGENT_SERVICE))
    view.set_coordinate(2, place(0.001))
    return view
