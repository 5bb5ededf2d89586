"""Routes that list the cluster's services and instances with their health.

An instance's status is the worst of its own checks and its node's, or passing if there are none. `?index=` and `?wait=`
make a blocking query, as in Consul.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, CatalogView, TopicWatch, redact_checks
from shoal.api.facade.failover import Failover, instance_watches
from shoal.api.facade.service_health import (
    Instance,
    NodeChecks,
    limit_repeats,
    read_instances,
    worst_status,
)
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.blocking import (
    bound_wait_s,
    build_with_backoff,
    index_of,
    require_certainty,
    require_change,
    require_contact,
    require_sync,
)
from shoal.api.http.encoding import JsonList, JsonObject
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.request import QueryParameters, Request, parse_index
from shoal.api.http.responses import Problem, Response, quote_input, write_response
from shoal.api.native.answers import (
    InMaintenanceAnswer,
    InstanceAnswer,
    InstanceCheckAnswer,
    InstancesAnswer,
    NodeAnswer,
    NodeHealthAnswer,
    NodesAnswer,
    ServicesAnswer,
)
from shoal.api.native.service_summary import datacenter_names, list_problems, summarize_services
from shoal.api.openapi.parameters import INDEX, PASSING, PRETTY, SERVICE_TAG, WAIT
from shoal.node.runtime.scheduler import Backoff, Steps, gather
from shoal.protocol.catalog.check import Check, CheckStatus, maintenance_reason
from shoal.protocol.catalog.duration import parse_seconds
from shoal.protocol.catalog.listed import ListedCheck

LIST_WATCHES: Final = (TopicWatch("services"), TopicWatch("checks"))
"""What the list shows: the instances, and the status of all checks."""
NODE_WATCHES: Final = (TopicWatch("nodes"), *LIST_WATCHES)
DETAIL: Final = Parameter("detail", "Also list each node's instances and failing checks.", bool)
FAILOVER: Final = Parameter(
    "failover", "Return only the healthy instances of this datacenter, or else of the nearest that has any.", bool
)
NOTHING: Final = JsonList(())
"""The list of a response in which nothing matches."""

Fields = dict[str, object]
"""The fields of a response, except its index."""


class ServiceListRoutes(Handlers):
    """The handlers for /v1/cluster/services and /v1/cluster/nodes."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._backoff = Backoff()
        self._lists: dict[bool, tuple[int, Response]] = {}
        """The last list with its index, by whether it is pretty."""

    @operation(Scope.SERVICE_READ, INDEX, WAIT, PRETTY, answer=ServicesAnswer, is_discovery=True)
    def list(self, request: Request) -> Steps[Response]:
        """List the cluster's services, sorted by name."""
        index = self._index_when_due(request, LIST_WATCHES)
        is_pretty = request.query().is_pretty
        if is_pretty not in self._lists or self._lists[is_pretty][0] != index:
            response = yield from self._build(request, LIST_WATCHES, index, list_services(self._facade))
            self._lists[is_pretty] = (index, response)
        return self._lists[is_pretty][1]

    @operation(
        Scope.SERVICE_READ,
        PASSING,
        SERVICE_TAG,
        FAILOVER,
        INDEX,
        WAIT,
        PRETTY,
        answer=InstancesAnswer,
        is_discovery=True,
    )
    def instances(self, request: Request, name: str) -> Steps[Response]:
        """List a service's instances, sorted by node and ID. The list is empty for an unknown service.

        If no service has exactly this name, those that differ in case are listed.
        """
        query = request.query()
        is_passing = query.switch("passing")
        wanted = frozenset(query.every("tag"))
        failover = self._facade.failover if query.switch("failover") else None
        watches = instance_watches(name, failover is not None)
        index = self._index_when_due(request, watches)
        build = list_instances(self._facade.catalog, name, wanted, is_passing, request.is_redacted, failover)
        return self._build(request, watches, index, build, failover)

    @operation(Scope.SERVICE_READ, DETAIL, INDEX, WAIT, PRETTY, answer=NodesAnswer, is_discovery=True)
    def nodes(self, request: Request) -> Steps[Response]:
        """Summarize the services and checks of each node, sorted by name."""
        is_detailed = request.query().flag("detail")
        index = self._index_when_due(request, NODE_WATCHES)
        return self._build(request, NODE_WATCHES, index, list_nodes(self._facade.catalog, is_detailed))

    @operation(Scope.SERVICE_READ, INDEX, WAIT, PRETTY, answer=NodeAnswer, is_discovery=True)
    def node(self, request: Request, node: str) -> Steps[Response]:
        """Show the services and checks of a node, given its name, name.region or ID."""
        catalog = self._facade.catalog
        require_sync(request, catalog)
        found = catalog.node(node)
        if found is None:
            require_contact(request, catalog)
            raise Problem(404, "NOT_FOUND", f"the node {quote_input(node)} is not in the catalog")
        watches = (TopicWatch("node", found.name),)
        index = self._index_when_due(request, watches)
        return self._build(request, watches, index, show_node(catalog, found, request.is_redacted))

    def _index_when_due(self, request: Request, watches: tuple[TopicWatch, ...]) -> int:
        """Return the index of an answer.

        Raises:
            MustWait: it has not changed since the request's index, or the node has not synced its catalog yet.
            Problem: 503, the catalog cannot be read.
        """
        index, wait_s = _read_wait(request.query())
        require_sync(request, self._facade.catalog)
        require_change(request, self._facade.catalog, watches, index, wait_s)
        return index_of(self._facade.catalog, watches)

    def _build(
        self,
        request: Request,
        watches: tuple[TopicWatch, ...],
        index: int,
        build: Steps[Fields],
        failover: Failover | None = None,
    ) -> Steps[Response]:
        """Build an answer.

        Raises:
            MustWait: it was slow to build a short while ago.
        """
        known, wait_s = _read_wait(request.query())
        steps = _write(request, self._facade.catalog, index, build, failover)
        return build_with_backoff(request, self._backoff, watches, index, wait_s if known else 0.0, steps)


def _write(
    request: Request, catalog: CatalogView, index: int, build: Steps[Fields], failover: Failover | None
) -> Steps[Response]:
    was_partial = catalog.sync.is_partial
    is_pretty = request.query().is_pretty
    fields = {"index": index, **(yield from build)}
    if any(value is NOTHING for value in fields.values()):
        require_certainty(request, catalog.sync.cut_off_reason if failover is None else failover.cut_off_reason())
    if was_partial or catalog.sync.is_partial:
        fields["partial"] = True
    return (yield from write_response(JsonObject(fields.items()), is_pretty))


def list_services(facade: Facade) -> Steps[Fields]:
    """Return all services by name, each a `ServiceAnswer`; each instance is counted once, by its status."""
    catalog = facade.catalog
    datacenters = datacenter_names(catalog, catalog.datacenters())
    services = yield from summarize_services(catalog, by_datacenter=len(datacenters) > 1)
    problems = yield from list_problems((yield from facade.catalog_metrics.read_health()))
    return {
        "services": JsonList(services) if services else NOTHING,
        "datacenters": datacenters,
        "problems": JsonList(problems),
    }


def list_instances(
    catalog: CatalogView,
    name: str,
    tags: frozenset[str],
    is_passing: bool,
    is_redacted: bool = False,
    failover: Failover | None = None,
) -> Steps[Fields]:
    """Return the instances of a service that have all the tags and, with `is_passing`, pass."""
    instances = yield from read_instances(catalog.instances(name), partial(catalog.checks_of, service=name))
    instances = (yield from gather(instances, lambda one: one.service.value.name == name)) or instances
    datacenters = datacenter_names(catalog, {one.node.datacenter for one in instances})
    instances = yield from gather(instances, lambda one: tags.issubset(one.service.value.tags))
    yield from limit_repeats([one.node_checks for one in instances])
    if is_passing:
        instances = yield from gather(instances, lambda one: one.status is CheckStatus.PASSING)
    fields: Fields = {"service": name, "instances": NOTHING, "datacenters": datacenters}
    if failover is not None:
        selection = yield from failover.select(instances)
        instances = selection.instances
        fields["failovers"] = selection.failovers
    if instances:
        answers = (instance_answer(one, redact_checks(one.checks, is_redacted)) for one in instances)
        fields["instances"] = JsonList(answers)
    return fields


def list_nodes(catalog: CatalogView, is_detailed: bool) -> Steps[Fields]:
    """Return a summary of every node."""
    nodes = yield from gather(_node_summary(catalog, node, is_detailed) for node in catalog.nodes())
    return {"nodes": JsonList(nodes)}


def _node_summary(catalog: CatalogView, node: CatalogNode, is_detailed: bool) -> NodeHealthAnswer:
    services = catalog.services_of(node)
    checks = catalog.checks_of(node)
    summary = _node_health(node, len(services), checks)
    if is_detailed:
        summary["service_names"] = {one.value.id: one.value.name for one in services}
        if tags := {one.value.id: one.value.tags for one in services if one.value.required_tags}:
            summary["service_tags"] = tags
        summary["datacenter"] = node.datacenter
        summary["failing_checks"] = [
            {"id": one.check.id, "service_id": one.check.service_id, "status": one.check.status}
            for one in checks
            if one.check.status is not CheckStatus.PASSING
        ]
    return summary


def show_node(catalog: CatalogView, node: CatalogNode, is_redacted: bool = False) -> Steps[Fields]:
    """Return a node with its checks and instances, all read in one step."""
    services = catalog.services_of(node)
    listed = catalog.checks_of(node)
    checks = NodeChecks(redact_checks(listed, is_redacted))
    yield
    instances = (instance_answer(Instance(node, one, checks), checks.of_service(one.value)) for one in services)
    return {
        **_node_health(node, len(services), listed),
        "checks": JsonList(check_answer(one.check) for one in checks.of_node),
        "instances": JsonList(instances),
    }


def _node_health(node: CatalogNode, service_count: int, checks: Sequence[ListedCheck]) -> NodeHealthAnswer:
    statuses = Counter(one.check.status for one in checks if not one.check.is_maintenance)
    return {
        "node": node.name,
        "node_id": node.member_id,
        "status": worst_status(checks),
        "maintenance": maintenance_answer(NodeChecks(checks).node_maintenance),
        "services": service_count,
        "failing": statuses.total() - statuses[CheckStatus.PASSING],
        "critical": statuses[CheckStatus.CRITICAL],
    }


def instance_answer(instance: Instance, checks: Iterable[ListedCheck]) -> InstanceAnswer:
    """Return one instance with the given checks."""
    node = instance.node
    service = instance.service.value
    return {
        "node": node.name,
        "node_id": node.member_id,
        "address": service.address or node.address.host,
        "port": service.port,
        "id": service.id,
        "tags": service.tags,
        "meta": dict(service.meta),
        "status": instance.status,
        "checks": [check_answer(listed.check) for listed in checks],
        "service": service.name,
        "maintenance": maintenance_answer(instance.node_checks.maintenance(service)),
        "datacenter": node.datacenter,
    }


def check_answer(check: Check) -> InstanceCheckAnswer:
    """Return one check with its output."""
    return {
        "id": check.id,
        "name": check.name,
        "status": check.status,
        "notes": check.notes,
        "output": check.output,
        "service_id": check.service_id,
        "kind": check.type_name,
    }


def maintenance_answer(check: Check | None) -> InMaintenanceAnswer | None:
    """Describe a maintenance check, if there is one."""
    if check is None:
        return None
    return {"scope": "service" if check.service_id else "node", "reason": maintenance_reason(check.notes)}


def _read_wait(query: QueryParameters) -> tuple[int, float]:
    """Return the index to wait for, 0 for none, and for how many seconds at most.

    Raises:
        InvalidRequest: one of them is malformed.
    """
    return query.read("index", parse_index, 0), bound_wait_s(query.read("wait", parse_seconds, 0.0))
