"""Query parameters and headers that address another namespace, partition or cluster.

Shoal has none of these, and ignoring one would mix the services of different teams. So they are rejected before any
route, cache or replay sees the request. `protocol.catalog.registration` does the same for bodies.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from shoal.api.http.request import Query
from shoal.protocol.catalog.registration import NAMESPACE, PARTITION, PEER, SAMENESS_GROUP, Unsupported

_NAMESPACED: Final = (
    *("/v1/agent/service", "/v1/agent/check", "/v1/agent/health/", "/v1/health/", "/v1/catalog/service"),
    *("/v1/catalog/node/", "/v1/catalog/node-services/", "/v1/catalog/connect/", "/v1/catalog/gateway-services/"),
    *("/v1/catalog/register", "/v1/catalog/deregister", "/v1/kv/", "/v1/session/", "/v1/config"),
    "/v1/connect/intentions",
)
"""Path prefixes. Services, checks and keys belong to a namespace; nodes do not."""
_PARTITIONED: Final = (
    *_NAMESPACED,
    *("/v1/catalog/nodes", "/v1/coordinate/node", "/v1/coordinate/update", "/v1/agent/members"),
    *("/v1/agent/join/", "/v1/agent/force-leave/", "/v1/agent/maintenance"),
)
"""Nodes belong to a partition and a cluster too. The remaining routes answer the same for every tenant."""
_PEERED: Final = ("/v1/health/service/", "/v1/health/connect/", "/v1/health/ingress/")
"""These honor `peer`: as in Consul, an unknown peer has no instances."""


class _Rule(NamedTuple):
    feature: Unsupported
    paths: tuple[str, ...]
    exempt: tuple[str, ...] = ()

    def rejects(self, path: str, value: str) -> bool:
        return not self.feature.accepts(value) and path.startswith(self.paths) and not path.startswith(self.exempt)


_PARAMETERS: Final = {
    "ns": _Rule(NAMESPACE._replace(default=""), _NAMESPACED),  # Consul rejects even ?ns=default
    "namespace": _Rule(NAMESPACE, _NAMESPACED),
    **dict.fromkeys(("partition", "ap"), _Rule(PARTITION, _PARTITIONED)),
    **dict.fromkeys(("sameness-group", "sg"), _Rule(SAMENESS_GROUP, _PARTITIONED)),
    "peer": _Rule(PEER, _PARTITIONED, _PEERED),
}
_HEADERS: Final = {b"x-consul-namespace": _PARAMETERS["namespace"], b"x-consul-partition": _PARAMETERS["partition"]}


def tenancy_errors(path: str, raw_query: bytes, headers: Iterable[tuple[bytes, bytes]]) -> Iterator[str]:
    """Yield an error for each header and parameter that addresses another tenant. Header names are in lower case.

    Raises:
        InvalidRequest: the query has too many parameters, or one of these is not UTF-8.
    """
    for header, value in headers:
        rule = _HEADERS.get(header)
        if rule is not None and rule.rejects(path, value.decode("latin-1")):
            yield _error("header", header.decode().title(), rule)
    query = Query.parse(raw_query)
    for name in sorted(query.names & _PARAMETERS.keys()):
        rule = _PARAMETERS[name]
        if any(rule.rejects(path, text) for text in query.every(name)):
            yield _error("query parameter", name, rule)


def _error(what: str, name: str, rule: _Rule) -> str:
    return f'Bad request: Invalid {what}: "{name}" - {rule.feature.reason}, so leave it out'
