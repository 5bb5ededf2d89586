"""Routes that list the cluster's services and instances with their health.

An instance's status is the worst of its own checks and its node's, or passing if there are none. `?index=` and `?wait=`
make a blocking query, as in Consul. A change wakes all watchers of a result at once. The first one builds the response,
and the others share it.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, CatalogView, TopicWatch, redact_checks
from shoal.api.facade.lookup import Lookup, as_in_dns, as_registered, classify, find, restore_remnant
from shoal.api.facade.response_cache import ResponseCache
from shoal.api.facade.service_health import (
    HealthFilter,
    Instance,
    NodeChecks,
    limit_repeats,
    worst_status,
)
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.blocking import (
    bound_wait_s,
    build_with_backoff,
    index_of,
    require_change,
    require_servable,
    require_sync,
)
from shoal.api.http.cache import entry_size, result_key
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
from shoal.protocol.catalog.read_policy import Result

LIST_WATCHES: Final = (TopicWatch("services"), TopicWatch("checks"))
"""What the list shows: the instances, and the status of all checks."""
NODE_WATCHES: Final = (TopicWatch("nodes"), *LIST_WATCHES)
DETAIL: Final = Parameter("detail", "Also list each node's instances and failing checks.", bool)
FAILOVER: Final = Parameter(
    "failover", "Return only the healthy instances of this datacenter, or else of the nearest that has any.", bool
)
RESOLVE_IN: Final = Parameter(
    "resolve_in",
    "In place of `passing`, return the instances that DNS lists for this datacenter, with their weights."
    " An empty value means the agent's.",
)
NO_SERVICES: Final = JsonList(())
NOT_RUN: Final = "no agent runs the checks of an external node; to have one run, register the service on an agent"
"""The output of an external node's failing check, unless its owner has given one."""

Fields = dict[str, object]
"""The fields of a response, except its index."""


class ServiceListRoutes(Handlers):
    """The handlers for /v1/cluster/services and /v1/cluster/nodes."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._backoff = Backoff()
        self._cache: ResponseCache[Response] = ResponseCache()
        self._lists: dict[bool, tuple[int, Response]] = {}
        """The last list with its index, by whether it is pretty. It is kept whatever its size."""

    @operation(Scope.SERVICE_READ, INDEX, WAIT, PRETTY, answer=ServicesAnswer, is_discovery=True)
    def list(self, request: Request) -> Steps[Response]:
        """List the cluster's services, sorted by name."""
        index = self._index_when_due(request, LIST_WATCHES)
        is_pretty = request.query().is_pretty
        if is_pretty not in self._lists or self._lists[is_pretty][0] != index:
            response = yield from self._build(request, LIST_WATCHES, index, self._list_services(request))
            self._lists[is_pretty] = (index, response)
        return self._lists[is_pretty][1]

    @operation(
        Scope.SERVICE_READ,
        PASSING,
        SERVICE_TAG,
        FAILOVER,
        RESOLVE_IN,
        INDEX,
        WAIT,
        PRETTY,
        answer=InstancesAnswer,
        is_discovery=True,
    )
    def instances(self, request: Request, name: str) -> Steps[Response]:
        """List a service's instances, sorted by node and ID. The list is empty for an unknown service.

        Case is ignored, except that instances with exactly this name hide the others of their datacenter.
        """
        query = request.query()
        tags = frozenset(query.every("tag"))
        fails_over = query.switch("failover")
        if (datacenter := query.first("resolve_in")) is None:
            health = HealthFilter.for_listing(only_passing=query.switch("passing"))
            lookup = Lookup(name, tags, health, fails_over=fails_over)
        else:
            lookup = as_in_dns(self._facade, name, tags, datacenter, fails_over=fails_over)
        index = self._index_when_due(request, lookup.watches)
        build = list_instances(request, self._facade, lookup)
        if fails_over and self._facade.catalog.completeness.is_partial:
            # The choice of a datacenter then depends on the state of each missing peer, which no version covers.
            return self._build(request, lookup.watches, index, build)
        return self._find_or_build(request, lookup.watches, index, build)

    @operation(Scope.SERVICE_READ, DETAIL, INDEX, WAIT, PRETTY, answer=NodesAnswer, is_discovery=True)
    def nodes(self, request: Request) -> Steps[Response]:
        """Summarize the services and checks of each node, sorted by name."""
        is_detailed = request.query().flag("detail")
        index = self._index_when_due(request, NODE_WATCHES)
        return self._find_or_build(request, NODE_WATCHES, index, list_nodes(self._facade.catalog, is_detailed))

    @operation(Scope.SERVICE_READ, INDEX, WAIT, PRETTY, answer=NodeAnswer, is_discovery=True)
    def node(self, request: Request, node: str) -> Steps[Response]:
        """Show the services and checks of a node, given its name, name.region or ID."""
        catalog = self._facade.catalog
        require_sync(request, catalog)
        found = catalog.node(node)
        if found is None:
            require_servable(request, catalog, Result.NOTHING)
            raise Problem(404, "NOT_FOUND", f"the node {quote_input(node)} is not in the catalog")
        watches = (TopicWatch("node", found.name),)
        index = self._index_when_due(request, watches)
        return self._find_or_build(request, watches, index, show_node(catalog, found, request.is_redacted))

    def _list_services(self, request: Request) -> Steps[Fields]:
        fields = yield from list_services(self._facade)
        if fields["services"] is NO_SERVICES:
            require_servable(request, self._facade.catalog, Result.NOTHING)
        return fields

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

    def _find_or_build(
        self, request: Request, watches: tuple[TopicWatch, ...], index: int, build: Steps[Fields]
    ) -> Steps[Response]:
        """Return the current response if another request has built it, or else build it as `_build` does."""
        key = result_key(request)
        # The generation covers the members, and whether the view is partial.
        # This node's checks appear with their current output, which changes without a new index.
        version = (watches, index, self._facade.generation, self._facade.services.result_count)
        response = self._cache.find(key, version)
        if response is None:
            response = yield from self._build(request, watches, index, build)
            self._cache.keep(key, version, response, entry_size(request, response.body))
        return response

    def _build(
        self, request: Request, watches: tuple[TopicWatch, ...], index: int, build: Steps[Fields]
    ) -> Steps[Response]:
        """Build an answer.

        Raises:
            MustWait: it was slow to build a short while ago.
        """
        known, wait_s = _read_wait(request.query())
        steps = _write(request, self._facade.catalog, index, build)
        return build_with_backoff(request, self._backoff, watches, index, wait_s if known else 0.0, steps)


def _write(request: Request, catalog: CatalogView, index: int, build: Steps[Fields]) -> Steps[Response]:
    was_partial = catalog.completeness.is_partial
    is_pretty = request.query().is_pretty
    fields = {"index": index, **(yield from build)}
    if was_partial or catalog.completeness.is_partial:
        fields["partial"] = True
    return (yield from write_response(JsonObject(fields.items()), is_pretty))


def list_services(facade: Facade) -> Steps[Fields]:
    """Return all services by name, each a `ServiceAnswer`; each instance is counted once, by its status."""
    catalog = facade.catalog
    datacenters = datacenter_names(catalog, catalog.datacenters())
    health = yield from facade.catalog_metrics.read_health()
    services = yield from summarize_services(catalog, health, by_datacenter=len(datacenters) > 1)
    problems = yield from list_problems(health, catalog.datacenter.lower())
    return {
        "services": JsonList(services) if services else NO_SERVICES,
        "datacenters": datacenters,
        "problems": JsonList(problems),
        "dns_only_passing": facade.config.dns_only_passing,
    }


def list_instances(request: Request, facade: Facade, lookup: Lookup) -> Steps[Fields]:
    """Return the instances that a lookup finds."""
    catalog = facade.catalog
    selection = yield from find(facade, lookup)
    former = (yield from restore_remnant(facade, lookup)) if lookup.is_for_dns else None
    selection = former or selection
    instances = yield from as_registered(lookup, selection.instances)
    if former is None:
        result = yield from classify(facade, lookup, partial(as_registered, lookup), is_empty=not instances)
        if result is not Result.ORDINARY:
            require_servable(request, catalog, result, selection.state)
    yield from limit_repeats([one.node_checks for one in instances])
    describe = _weighted_answer if lookup.is_for_dns else instance_answer
    answers = (describe(one, redact_checks(one.checks, request.is_redacted)) for one in instances)
    fields: Fields = {
        "service": lookup.service,
        "instances": JsonList(answers),
        "datacenters": datacenter_names(catalog, catalog.datacenters_of(lookup.service)),
    }
    if lookup.fails_over:
        fields["failovers"] = selection.failovers
    if lookup.is_for_dns:
        fields["datacenter"] = selection.datacenter
    return fields


def _weighted_answer(instance: Instance, checks: Iterable[ListedCheck]) -> InstanceAnswer:
    return {**instance_answer(instance, checks), "weight": instance.service.value.weight_when(instance.status)}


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
        "checks": JsonList(_listed_check_answer(node, one.check) for one in checks.of_node),
        "instances": JsonList(instances),
    }


def _node_health(node: CatalogNode, service_count: int, checks: Sequence[ListedCheck]) -> NodeHealthAnswer:
    statuses = Counter(one.check.status for one in checks if not one.check.is_maintenance)
    health: NodeHealthAnswer = {
        "node": node.name,
        "node_id": node.member_id,
        "status": worst_status(checks),
        "maintenance": maintenance_answer(NodeChecks(checks).node_maintenance),
        "services": service_count,
        "failing": statuses.total() - statuses[CheckStatus.PASSING],
        "critical": statuses[CheckStatus.CRITICAL],
    }
    if node.is_external:  # for a member, the member list has these details
        health["external"] = True
        health["datacenter"] = node.datacenter
        health["address"] = node.address.host
        health["tagged_addresses"] = node.tagged_addresses
        health["meta"] = node.meta
    return health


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
        "checks": [_listed_check_answer(node, listed.check) for listed in checks],
        "service": service.name,
        "maintenance": maintenance_answer(instance.node_checks.maintenance(service)),
        "datacenter": node.datacenter,
    }


def _listed_check_answer(node: CatalogNode, check: Check) -> InstanceCheckAnswer:
    """Return a check of any node, with an explanation if nothing else says why an external one is failing."""
    answer = check_answer(check)
    if node.is_external and not check.output:
        is_failing = check.status is not CheckStatus.PASSING and not check.may_be_maintenance
        answer["output"] = NOT_RUN if is_failing else ""
    return answer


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
