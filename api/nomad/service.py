"""Nomad's service discovery, read side: the services of the whole cluster, in the one namespace that there is.

Prometheus reads it with nomad_sd. There are no jobs and no allocations here, so these fields are empty. With `?index=`
an answer waits for a change, for `?wait=` at most. Unlike in Consul's dialect names are compared with case.
"""

from collections.abc import Callable, Mapping, Sequence, Set
from typing import Any, Final

from shoal.api.access import Access
from shoal.api.blocking import index_of, require_change
from shoal.api.build_pace import BuildPace
from shoal.api.documentation.operation import operation
from shoal.api.documentation.parameters import INDEX, OF_REGION, ONE_NAMESPACE, PRETTY, REGION, SELECTION, WAIT
from shoal.api.fast_path import RawRequest, Read
from shoal.api.nomad.answers import NomadRegistrations, NomadServicesList
from shoal.api.nomad.region import check_region
from shoal.api.nomad.selection import Registration, Selection
from shoal.api.query import Query, parse_index
from shoal.api.response_cache import AnswerCache
from shoal.api.responses import RawResponse, encode_json
from shoal.api.view.catalog import CatalogNode, TopicWatch
from shoal.api.view.node import NodeView
from shoal.api.view.tokens import Scope
from shoal.protocol.catalog.duration import SECOND, parse_duration
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

NAMESPACE: Final = "default"
NAMESPACE_ANY: Final = "*"

WAIT_MAX_S: Final = 300.0
"""Nomad's maximum, and its default."""

NEXT_TOKEN_HEADER: Final = "X-Nomad-NextToken"

Built = tuple[Any, str]
"""The value that is written as JSON, and the token of the next page, empty after the last."""


def service_reads(view: NodeView, access: Access) -> Sequence[tuple[str, Read]]:
    """Return the handlers of /v1/services and /v1/service/<name>."""
    services = NomadServices(view, access)
    return (
        ("/v1/services", services.list),
        ("/v1/service/<path:name>", services.show),
        ("/v1/service/", services.refuse_unnamed),
    )


class NomadServices:
    """Handlers over one node."""

    def __init__(self, view: NodeView, access: Access) -> None:
        self._view = view
        self._access = access
        self._kept: AnswerCache[RawResponse] = AnswerCache()
        self._pace = BuildPace()

    @operation(Scope.SERVICE_READ, INDEX, WAIT, ONE_NAMESPACE, OF_REGION, PRETTY, answer=NomadServicesList)
    def list(self, request: RawRequest) -> RawResponse:
        """List the names of the services, each with the tags of all its instances."""
        query = self._begin(request)

        def build() -> Built:
            services = self._services_in(query)
            shapes = [{"ServiceName": name, "Tags": sorted(tags)} for name, tags in sorted(services.items())]
            return [{"Namespace": NAMESPACE, "Services": shapes}] if shapes and _is_here(query) else [], ""

        return self._answer(request, TopicWatch("services"), build)

    @operation(Scope.SERVICE_READ, *SELECTION, INDEX, WAIT, ONE_NAMESPACE, OF_REGION, PRETTY, answer=NomadRegistrations)
    def show(self, request: RawRequest, name: str) -> RawResponse:
        """List a service's selected instances by id; none of an unknown one."""
        query = self._begin(request)
        selection = Selection.read(query)

        def build() -> Built:
            instances = self._instances(name, self._ids_elsewhere(query)) if _is_here(query) else ()
            return selection.of([registration(node, service) for node, service in instances])

        return self._answer(request, TopicWatch("service", name), build)

    @operation(Scope.SERVICE_READ, REGION, status=400)
    def refuse_unnamed(self, request: RawRequest) -> RawResponse:
        """Refuse a service without a name.

        Raises:
            InvalidRequest: always.
        """
        self._begin(request)
        raise InvalidRequest("missing service name")

    def _services_in(self, query: Query) -> Mapping[str, frozenset[str]]:
        """Return the tags of each service in the wanted region."""
        services, elsewhere = self._view.catalog.services(), self._ids_elsewhere(query)
        if not elsewhere:
            return services
        found: dict[str, set[str]] = {}
        for spelling in {name.lower(): name for name in services}.values():  # all spellings of a name come as one list
            for node, service in self._view.catalog.instances(spelling):
                if node.member_id not in elsewhere:
                    found.setdefault(service.value.name, set()).update(service.value.tags)
        return {name: frozenset(tags) for name, tags in found.items()}

    def _instances(self, name: str, elsewhere: Set[str]) -> Sequence[tuple[CatalogNode, Indexed[Service]]]:
        """Return the instances of exactly this name, but for those of some members."""
        instances = self._view.catalog.instances(name)
        return [one for one in instances if one[1].value.name == name and one[0].member_id not in elsewhere]

    def _ids_elsewhere(self, query: Query) -> Set[str]:
        """Return the ids of the members in other regions than the wanted one; external nodes are in every region."""
        region = query.text("region")
        return {member.id for member in self._view.members() if member.region != region} if region else frozenset()

    def _begin(self, request: RawRequest) -> Query:
        self._access.require(Scope.SERVICE_READ, request)
        query = request.query()
        query.check_options()
        check_region(self._view, query)
        return query

    def _answer(self, request: RawRequest, watch: TopicWatch, build: Callable[[], Built]) -> RawResponse:
        """Return the answer that was built for the same request since the last change, or build it."""
        query, catalog = request.query(), self._view.catalog
        wait_s = parse_duration(query.first("wait") or "0") / SECOND
        wait_s = min(wait_s, WAIT_MAX_S) if wait_s > 0 else WAIT_MAX_S
        index = parse_index(query.first("index") or "0")
        require_change(request, catalog, (watch,), index, wait_s)
        key, version = (watch, request.raw_query), (index_of(catalog, (watch,)), self._view.generation)
        response = self._kept.find(key, version)
        if response is None:
            value, next_token = self._pace.build(request, watch, version, wait_s if index else 0.0, build)
            headers = [
                ("X-Nomad-Index", str(version[0])),
                ("X-Nomad-LastContact", "0"),
                ("X-Nomad-KnownLeader", "true" if catalog.has_leader() else "false"),
                *(((NEXT_TOKEN_HEADER, next_token),) if next_token else ()),
            ]
            response = RawResponse(encode_json(value, query.is_pretty), extra=headers)
            self._kept.keep(key, version, response, len(response.body) + len(request.raw_query))
        return response


def registration(node: CatalogNode, instance: Indexed[Service]) -> Registration:
    """Return an instance; its id is unique in the cluster, which the service's own need not be."""
    service = instance.value
    return {
        "ID": f"_shoal-{node.member_id}-{service.id}",
        "ServiceName": service.name,
        "Namespace": NAMESPACE,
        "NodeID": node.id,
        "Datacenter": node.datacenter,
        "JobID": "",
        "AllocID": "",
        "Tags": service.tags,
        "Address": service.address or node.address.host,
        "Port": service.port,
        "CreateIndex": instance.create_index,
        "ModifyIndex": instance.modify_index,
    }


def _is_here(query: Query) -> bool:
    return (query.first("namespace") or NAMESPACE) in (NAMESPACE, NAMESPACE_ANY)
