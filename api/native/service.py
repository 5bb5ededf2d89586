"""The services of the cluster for people and scripts: each with its health, and each instance with its checks.

The status of an instance is the worst among its checks and its node's; without a check it is passing. With `?index=`
an answer waits, for `?wait=` at most, until its own `index` is above that, as in Consul's dialect.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, TypeVar

from quart_trio import QuartTrio

from shoal.api.access import Access
from shoal.api.blocking import bound_wait_s, index_of, require_change
from shoal.api.build_pace import BuildPace
from shoal.api.documentation.operation import operation
from shoal.api.documentation.parameters import INDEX, PASSING, PRETTY, SERVICE_TAG, WAIT
from shoal.api.fast_path import FastPath, RawRequest
from shoal.api.native.answers import InstanceAnswer, InstancesAnswer, ServiceAnswer, ServicesAnswer
from shoal.api.query import Query, parse_index
from shoal.api.responses import RawResponse, ReadyJson, encode_json, prettify
from shoal.api.service_health import SEVERITIES, NodeChecks, ServiceHealth
from shoal.api.view.catalog import CatalogNode, CatalogView, TopicWatch
from shoal.api.view.node import NodeView
from shoal.api.view.tokens import Scope
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.duration import SECOND, parse_duration
from shoal.protocol.catalog.listed import ListedCheck
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

LIST_WATCHES: Final = (TopicWatch("services"), TopicWatch("checks"))
"""What the list shows: the instances, and the status of all checks."""

T = TypeVar("T")


def add_service_routes(app: QuartTrio, view: NodeView, access: Access, fast_path: FastPath) -> None:
    """Add /v1/cluster/services."""
    services = ServiceListRoutes(view, access)
    routes = (
        ("/v1/cluster/services", "GET", services.list),
        ("/v1/cluster/services/<path:name>", "GET", services.instances),
    )
    fast_path.add_routes(app, "services", routes)


class ServiceListRoutes:
    """Handlers over one node."""

    def __init__(self, view: NodeView, access: Access) -> None:
        self._view = view
        self._access = access
        self._pace = BuildPace()
        self._listing = ReadyJson(
            lambda: index_of(view.catalog, LIST_WATCHES),
            lambda: list_services(view.catalog),
            lambda now, held: now == held,
        )

    @operation(Scope.SERVICE_READ, INDEX, WAIT, PRETTY, answer=ServicesAnswer)
    def list(self, request: RawRequest) -> RawResponse:
        """List each service once, by name."""
        self._access.require(Scope.SERVICE_READ, request)
        query, catalog = request.query(), self._view.catalog
        listing = self._build_when_due(request, LIST_WATCHES, self._listing.plain)
        body = b'{"index":%d,"services":%b}' % (index_of(catalog, LIST_WATCHES), listing)
        return RawResponse(prettify(body) if query.is_pretty else body)

    @operation(Scope.SERVICE_READ, PASSING, SERVICE_TAG, INDEX, WAIT, PRETTY, answer=InstancesAnswer)
    def instances(self, request: RawRequest, name: str) -> RawResponse:
        """List the instances of a service by node and id; none of an unknown one.

        If no service has exactly this name, those that differ in case are listed.
        """
        self._access.require(Scope.SERVICE_READ, request)
        query = request.query()
        # given without a value it is true, as in Consul's dialect
        is_passing = query.first("passing") == "" or query.flag("passing")
        wanted = frozenset(query.every("tag"))
        catalog = self._view.catalog
        watches = (TopicWatch("service", name),)
        found = self._build_when_due(request, watches, partial(list_instances, catalog, name, wanted, is_passing))
        answer = {"index": index_of(catalog, watches), "service": name, "instances": found}
        return RawResponse(encode_json(answer, query.is_pretty))

    def _build_when_due(self, request: RawRequest, watches: tuple[TopicWatch, ...], build: Callable[[], T]) -> T:
        """Build an answer.

        Raises:
            MustWait: it has not changed since the request's index, or it was slow to build a short while ago.
        """
        catalog = self._view.catalog
        index, wait_s = _read_wait(request.query())
        require_change(request, catalog, watches, index, wait_s)
        return self._pace.build(request, watches, index_of(catalog, watches), wait_s if index else 0.0, build)


def list_services(catalog: CatalogView) -> list[ServiceAnswer]:
    """Return all services by name; each instance is counted once, by its status."""
    tags: dict[str, set[str]] = {}
    counts: dict[str, dict[CheckStatus, int]] = {}
    for node in catalog.nodes():
        checks = NodeChecks(catalog.checks_of(node))
        for service in (held.value for held in catalog.services_of(node)):
            tags.setdefault(service.name, set()).update(service.tags)
            counts.setdefault(service.name, dict.fromkeys(SEVERITIES, 0))[checks.status(service)] += 1
    return [
        {
            "name": name,
            "tags": sorted(tags[name]),
            "instances": sum(count.values()),
            "passing": count[CheckStatus.PASSING],
            "warning": count[CheckStatus.WARNING],
            "critical": count[CheckStatus.CRITICAL],
        }
        for name, count in sorted(counts.items())
    ]


def list_instances(catalog: CatalogView, name: str, tags: frozenset[str], is_passing: bool) -> list[InstanceAnswer]:
    """Return the instances of a service that have all the tags and, with `is_passing`, pass."""
    instances = catalog.instances(name)
    is_exact = any(service.value.name == name for _, service in instances)
    instances = [
        (node, service)
        for node, service in instances
        if tags.issubset(service.value.tags) and (service.value.name == name or not is_exact)
    ]
    health = ServiceHealth(catalog.checks_of, instances)
    return [
        instance_answer(node, service.value, status, health.checks(node, service.value))
        for node, service in instances
        if (status := health.status(node, service.value)) is CheckStatus.PASSING or not is_passing
    ]


def instance_answer(
    node: CatalogNode, service: Service, status: CheckStatus, checks: list[ListedCheck]
) -> InstanceAnswer:
    """Return one instance with the checks that count for it."""
    return {
        "node": node.name,
        "node_id": node.member_id,
        "address": service.address or node.address.host,
        "port": service.port,
        "id": service.id,
        "tags": service.tags,
        "meta": dict(service.meta),
        "status": status,
        "checks": [
            {
                "id": check.id,
                "name": check.name,
                "status": check.status,
                "notes": check.notes,
                "output": check.output,
                "service_id": check.service_id,
                "kind": check.type_name,
            }
            for check in (listed.check for listed in checks)
        ],
    }


def _read_wait(query: Query) -> tuple[int, float]:
    """Return the index to wait for, 0 for none, and for how many seconds at most.

    Raises:
        InvalidRequest: one of them is malformed.
    """
    try:
        index = parse_index(query.first("index") or "0")
    except ValueError as error:
        raise InvalidRequest(f"index: {error}") from None
    try:
        return index, bound_wait_s(parse_duration(query.first("wait") or "0") / SECOND)
    except ValueError as error:
        raise InvalidRequest(f"wait: {error}") from None
