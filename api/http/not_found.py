"""404 responses that point to the right listener or route.

The first explanation that applies is used: the other listener serves the path; it belongs to a feature of Consul or
Nomad that Shoal does not have; it has a trailing slash. Otherwise the response lists the routes under its parent.
"""

from collections.abc import Iterable, Sequence
from enum import Enum
from typing import Final

from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response, quote_input


class ListenerKind(Enum):
    """A node's two listeners, by the flag that enables each."""

    HTTP = "--http"
    """Nomad's dialect, the Peers API and the native routes."""
    CONSUL = "--consul-http"
    """Consul's dialect and the native routes."""


NOMAD_API: Final = "Nomad's API"
PEERS_API: Final = "the Peers API"
CONSUL_API: Final = "Consul's API"

ELSEWHERE: Final[dict[ListenerKind, dict[str, str]]] = {
    ListenerKind.CONSUL: {
        "/v1/agent/servers": NOMAD_API,
        "/v1/agent/health": NOMAD_API,
        "/v1/agent/join": NOMAD_API,  # with a parameter; Consul's have a segment in its place
        "/v1/agent/force-leave": NOMAD_API,
        "/v1/event/stream": NOMAD_API,
        "/v1/regions": NOMAD_API,
        "/v1/metrics": NOMAD_API,
        "/v1/services": NOMAD_API,
        "/v1/service": NOMAD_API,
        "/v1/peers": PEERS_API,
    },
    ListenerKind.HTTP: dict.fromkeys(
        (
            *("/v1/catalog", "/v1/health", "/v1/kv", "/v1/coordinate", "/v1/agent/health/service", "/v1/acl"),
            *("/v1/agent/connect/ca", "/v1/agent/connect/authorize", "/v1/connect/ca", "/v1/discovery-chain"),
            *("/v1/config", "/v1/connect/intentions", "/v1/event", "/v1/query", "/v1/session", "/v1/txn"),
            *("/v1/agent/services", "/v1/agent/service", "/v1/agent/checks", "/v1/agent/check"),
            *("/v1/agent/maintenance", "/v1/agent/metrics", "/v1/agent/host"),
            *("/v1/agent/leave", "/v1/agent/reload", "/v1/agent/token"),
            *("/v1/agent/join", "/v1/agent/force-leave"),  # below: Nomad's have a parameter in place of a segment
        ),
        CONSUL_API,
    ),
}
"""For each listener, the path prefixes that the other one serves."""

_OTHER: Final = {ListenerKind.HTTP: ListenerKind.CONSUL, ListenerKind.CONSUL: ListenerKind.HTTP}

_NO_MESH: Final = "Shoal has no service mesh: GET /v1/health/service/<name> (--consul-http) lists a service's instances"
_NO_TENANTS: Final = "Shoal has no namespaces, partitions or peerings: use tags to group nodes"
_NO_JOBS: Final = (
    "Shoal runs no jobs; it tracks members and services: see GET /v1/agent/members and GET /v1/services (--http)"
)
_NO_NODES: Final = "Shoal has no client nodes: GET /v1/agent/members lists members, and /v1/cluster/members has details"
_NO_PAGE: Final = "this route belongs to Consul's web UI: Shoal's dashboard is at /ui/"
_NO_RAFT: Final = "Shoal has no Raft: every node has the cluster's state, and stores its own in its data directory"

ABSENT: Final = {
    # Consul's
    "/v1/agent/connect": _NO_MESH,
    "/v1/connect": _NO_MESH,
    "/v1/internal": _NO_PAGE,
    "/v1/namespace": _NO_TENANTS,
    "/v1/namespaces": _NO_TENANTS,
    "/v1/operator": _NO_RAFT,
    "/v1/operator/keyring": "the keyring is at /v1/cluster/keys, which requires an admin token",
    "/v1/operator/license": "the license is at /v1/cluster/license",
    "/v1/operator/metrics": "metrics are at /metrics",
    "/v1/partition": _NO_TENANTS,
    "/v1/partitions": _NO_TENANTS,
    "/v1/peering": _NO_TENANTS,
    "/v1/peerings": _NO_TENANTS,
    "/v1/snapshot": _NO_RAFT,
    # Nomad's
    "/v1/allocation": _NO_JOBS,
    "/v1/allocations": _NO_JOBS,
    "/v1/client": _NO_JOBS,
    "/v1/deployment": _NO_JOBS,
    "/v1/deployments": _NO_JOBS,
    "/v1/evaluation": _NO_JOBS,
    "/v1/evaluations": _NO_JOBS,
    "/v1/job": _NO_JOBS,
    "/v1/jobs": _NO_JOBS,
    "/v1/node": _NO_NODES,
    "/v1/nodes": _NO_NODES,
    "/v1/plugin": _NO_JOBS,
    "/v1/plugins": _NO_JOBS,
    "/v1/quota": _NO_TENANTS,
    "/v1/quotas": _NO_TENANTS,
    "/v1/recommendation": _NO_JOBS,
    "/v1/recommendations": _NO_JOBS,
    "/v1/scaling": _NO_JOBS,
    "/v1/search": "Shoal has no search: GET /v1/cluster/members and /v1/cluster/services list everything",
    "/v1/sentinel": "Shoal has no policies: tokens and their scopes are at /v1/cluster/tokens",
    "/v1/system": "Shoal needs no garbage collection: failed members expire, or are removed by force-leave?prune",
    "/v1/validate": _NO_JOBS,
    "/v1/var": "Shoal has no variables: set node tags with PUT /v1/cluster/tags",
    "/v1/vars": "Shoal has no variables: set node tags with PUT /v1/cluster/tags",
    "/v1/volume": _NO_JOBS,
    "/v1/volumes": _NO_JOBS,
}
"""Path prefixes of Consul and Nomad features that Shoal does not have, and what to use instead."""

DEPTH_MAX: Final = 12
"""Path segments that are searched: twice as many as any route has."""
LONG_LISTING_LENGTH: Final = 250
"""A longer list of names leaves no room to quote the path, because the command line cuts off long messages."""


class UnknownPaths:
    """Explains unknown paths on one listener."""

    def __init__(self, rules: Iterable[str], listener: ListenerKind) -> None:
        """`rules` are the werkzeug patterns of the listener's routes."""
        self._listener = listener
        self._paths = frozenset(rule.partition("<")[0].rstrip("/") for rule in rules)

    def respond(self, request: Request, allowed: Sequence[str]) -> Response:
        """Return a 405 if the path allows other methods, and a 404 otherwise."""
        if allowed:
            return Problem(405, "INVALID_METHOD", "Invalid method", {"Allow": ", ".join(allowed)}).response(
                request.path
            )
        return Problem(404, "NOT_FOUND", self.explain(request.path)).response(request.path)

    def explain(self, path: str) -> str:
        """Return the message for a path that matches no route."""
        if message := self.explain_other(path):
            return message
        if message := _find(ABSENT, path):
            return message
        bare = path.rstrip("/")
        if bare in self._paths and bare != path:
            return f"no such path: remove the trailing slash from {quote_input(path)}"
        return self._list_names(bare)

    def explain_other(self, path: str) -> str:
        """Return the message for a path that the other listener serves; empty for any other path."""
        api = _find(ELSEWHERE[self._listener], path)
        return f"{api} is not served on this port: use the {_OTHER[self._listener].value} port" if api else ""

    def _list_names(self, path: str) -> str:
        """Return the names under the nearest parent that exists."""
        parent = _shorten(path).rpartition("/")[0]
        while parent and not (names := self._names_under(parent)):
            parent = parent.rpartition("/")[0]
        if not parent:
            parent = "/v1"
            names = self._names_under("/v1")
        listing = f"the paths under {parent} are {', '.join(names)}"
        if len(listing) > LONG_LISTING_LENGTH:
            return f"no such path: {listing}"
        return f"no such path {quote_input(path or '/')}: {listing}"

    def _names_under(self, parent: str) -> Sequence[str]:
        start = f"{parent}/"
        return sorted({path[len(start) :].partition("/")[0] for path in self._paths if path.startswith(start)})


def _shorten(path: str) -> str:
    """Truncate a path to `DEPTH_MAX` segments, so that the search takes linear time."""
    return "/".join(path.split("/", DEPTH_MAX + 1)[: DEPTH_MAX + 1])


def _find(table: dict[str, str], path: str) -> str:
    """Return the entry for the longest prefix of whole segments; empty if there is none."""
    prefix = _shorten(path).rstrip("/")
    while prefix:
        if prefix in table:
            return table[prefix]
        prefix = prefix.rpartition("/")[0]
    return ""
