"""Prometheus HTTP service discovery.

Prometheus replaces its targets with every successful response and keeps them after an error. A node whose list may be
incomplete therefore responds with an error. The format is a bare array, which has no place for a `partial` flag.
"""

import logging
import re
from collections.abc import Iterable, Sequence
from typing import Final
from urllib.parse import parse_qsl

from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, TopicWatch
from shoal.api.facade.response_cache import ResponseCache
from shoal.api.facade.targets import Target, agent_targets, incomplete_reason, service_targets
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.blocking import index_of, require_servable, require_sync
from shoal.api.http.cache import entry_size, result_key
from shoal.api.http.encoding import JsonList
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response, with_header, write_response
from shoal.api.native.answers import TargetGroupAnswer
from shoal.api.native.member_filter import FILTERS_MAX
from shoal.api.openapi.parameters import PRETTY, SERVICE_TAG
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.read_policy import Result
from shoal.protocol.error import InvalidRequest

SERVICE: Final = Parameter(
    "service",
    "List this service's instances instead of the agents, which needs `service:read` instead. Repeat to list several.",
    list[str],
)
OMITTED_HEADER: Final = "X-Shoal-Omitted-Members"
NAMES_MAX: Final = 8
"""Omitted members that a message names."""
META: Final = "__meta_shoal_"
WATCHES: Final = (TopicWatch("nodes"), TopicWatch("services"), TopicWatch("checks"))
"""What the targets depend on, besides the members."""

_NOT_IN_LABEL_NAME: Final = re.compile(r"[^a-zA-Z0-9_]")
"""Prometheus rejects the whole response if one label name is invalid."""

_log = logging.getLogger("shoal.http")


def _scopes(request: Request) -> list[Scope]:
    return [Scope.SERVICE_READ] if request.query().every("service") else []


class TargetRoutes(Handlers):
    """The handler for /v1/cluster/targets."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._cache: ResponseCache[Response] = ResponseCache()
        self._reported: set[str] = set()
        """The omitted members of the latest warning."""

    @operation(Scope.NODE_READ, SERVICE, SERVICE_TAG, PRETTY, answer=list[TargetGroupAnswer], scopes=_scopes)
    def targets(self, request: Request) -> Steps[Response]:
        """List scrape targets for Prometheus's `http_sd_configs`, including those on failed members.

        Without `service`, these are the agents that run with `--offer-metrics`, and the status is 409 if there are
        none. The status is 503 while this node's list may be incomplete.
        """
        query = request.query()
        names = query.every("service")
        tags = frozenset(query.every("tag"))
        if "" in names:
            raise InvalidRequest("the parameter `service` is empty: pass a service's name, or omit it to list agents")
        if len(names) > FILTERS_MAX:
            raise InvalidRequest(f"too many services: {len(names)} (the limit is {FILTERS_MAX})")
        if tags and not names:
            raise InvalidRequest("the parameter `tag` filters the instances of a service: pass `service` too")
        require_sync(request, self._facade.catalog)
        self._require_complete()
        client = (request.scope.get("client") or ("",))[0]
        key = (result_key(request), client)  # a loopback address is a target only for a client on the same host
        version = (index_of(self._facade.catalog, WATCHES), self._facade.generation)
        response = self._cache.find(key, version)
        if response is None:
            build = self._instances(request, names, tags, client) if names else self._agents(request, client)
            response = yield from build
            self._cache.keep(key, version, response, entry_size(request, response.body))
        return response

    def _agents(self, request: Request, client: str) -> Steps[Response]:
        found = yield from agent_targets(self._facade, client)
        self._require_complete()
        if not self._reported.issuperset(found.omitted):
            self._reported = set(found.omitted)
            _log.warning("%s", _describe_omitted(found.omitted))
        if not found.targets:
            raise Problem(409, "METRICS_NOT_OFFERED", _describe_omitted(found.omitted))
        groups = (_group(target, self._node_labels(target.instance.node)) for target in found.targets)
        response = write_response(JsonList(groups), request.query().is_pretty)
        return (yield from with_header(response, OMITTED_HEADER, str(len(found.omitted))))

    def _instances(self, request: Request, names: Sequence[str], tags: frozenset[str], client: str) -> Steps[Response]:
        targets: list[Target] = []
        for name in dict.fromkeys(names):
            targets += yield from service_targets(self._facade, name, tags, client)
        self._require_complete()
        if not targets:
            require_servable(request, self._facade.catalog, Result.NOTHING)
        groups = (_group(one, self._node_labels(one.instance.node) | _service_labels(one)) for one in targets)
        return (yield from write_response(JsonList(groups), request.query().is_pretty))

    def _require_complete(self) -> None:
        """Called again after reading the catalog, because the node may leave between two steps."""
        if reason := incomplete_reason(self._facade):
            message = f"the list of targets may be incomplete: {reason}"
            raise Problem(503, "CATALOG_UNAVAILABLE", message, {"Retry-After": "1"})

    def _node_labels(self, node: CatalogNode) -> dict[str, str]:
        labels = {
            "node": node.name,
            "node_id": node.member_id,
            "node_address": node.address.host,
            "datacenter": node.datacenter,
            "node_maintenance": str(self._facade.catalog.node_maintenance(node.member_id) is not None).lower(),
        }
        if not node.is_external and (member := self._facade.members.find(node.member_id)) is not None:
            labels |= {"node_status": member.status.value, "region": member.region, "version": member.version}
        return labels | _prefixed("node_tag_", node.meta.items())


def _service_labels(target: Target) -> dict[str, str]:
    instance = target.instance
    service = target.instance.service.value
    return {
        "service": service.name,
        "service_id": service.id,
        "service_tags": f",{','.join(service.tags)}," if service.tags else "",
        "service_health": instance.status.value,
        "service_maintenance": str(instance.node_checks.maintenance(service) is not None).lower(),
        **_prefixed("service_meta_", service.meta),
    }


def _prefixed(prefix: str, pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    return {prefix + _NOT_IN_LABEL_NAME.sub("_", key): value for key, value in pairs}


def _group(target: Target, described: dict[str, str]) -> TargetGroupAnswer:
    """The job's own scheme and path apply unless the service's metadata sets them."""
    labels = {META + name: value for name, value in described.items()}
    meta = dict(target.instance.service.value.meta)
    if meta.get("scheme") in ("http", "https"):
        labels["__scheme__"] = meta["scheme"]
    if meta.get("metrics_path", "").startswith("/"):
        labels |= _path_labels(meta["metrics_path"])
    return {"targets": [target.address], "labels": labels}


def _path_labels(metrics_path: str) -> dict[str, str]:
    """Prometheus escapes a `?` in the path, so each parameter of the query needs its own label.

    A label has one value, so the first one wins. A parameter whose name does not fit in a label name is left out.
    """
    path, _, query = metrics_path.partition("?")
    labels = {"__metrics_path__": path}
    for name, value in parse_qsl(query):
        if name and not _NOT_IN_LABEL_NAME.search(name):
            labels.setdefault(f"__param_{name}", value)
    return labels


def _describe_omitted(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return (
        f"Prometheus cannot discover {', '.join(names[:NAMES_MAX]) or 'dial-only members'}{more}: "
        "run each agent with --offer-metrics, an --http address that Prometheus can reach, and TLS if the cluster has "
        "a CA"
    )
