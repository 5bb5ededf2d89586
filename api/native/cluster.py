"""Routes for the member list and for this node: identity, tags, maintenance, leave and reload."""

from typing import Final

import msgspec

from shoal.api.facade import Facade
from shoal.api.facade.service_health import NodeChecks
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access, describe_caller
from shoal.api.http.body import json_response, read_body
from shoal.api.http.encoding import JsonList, JsonObject
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response, quote_input, write_response
from shoal.api.native.answers import (
    EvictionAnswer,
    ExplanationAnswer,
    IdentityAnswer,
    LeaveAnswer,
    MaintenanceAnswer,
    MembersAnswer,
    ReloadAnswer,
    TagsAnswer,
)
from shoal.api.native.lookup import reference_answer
from shoal.api.native.member import MemberTexts
from shoal.api.native.member_filter import read_filter
from shoal.api.openapi.parameters import MEMBER_TAG, NAME, PRETTY, STATUS, STAY
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

NODE_TEXT_MAX: Final = 160
"""Long enough for a 64-character name with its suffix, a dot and a 64-character region."""


class TagChange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of PUT /v1/cluster/tags. Unknown fields are rejected, so that typos are not silently ignored."""

    set: dict[str, str] = {}
    delete: list[str] = []
    """Tags to remove, even if the configuration sets them."""
    reset: list[str] = []
    """Tags to return to their configured values. One that is not configured is removed."""


class EvictionRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/force-leave."""

    node: str
    """The member's name, `name.region` or id."""
    prune: bool = False
    """Whether to remove the member from the list immediately instead of after `reap_after`."""


class MaintenanceChange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of PUT /v1/cluster/maintenance."""

    enabled: bool
    reason: str = ""
    """Shown as the notes of the check that maintenance adds."""


class ClusterRoutes(Handlers):
    """The handlers directly under /v1/cluster."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._members = MemberTexts(facade)

    @operation(None, PRETTY, answer=IdentityAnswer)
    def identity(self, request: Request) -> Response:
        """Show the node's public identity. No token is needed, so that another node can invite this one."""
        local = self._facade.members.local()
        answer: IdentityAnswer = {
            "peer_id": local.id,
            "public_key": local.public_key,
            "license_id": local.license_id,
            "cluster_id": self._facade.cluster_id,
            "version": self._facade.version,
            "address": str(local.address),
        }
        return json_response(request, answer)

    @operation(Scope.NODE_READ, STATUS, NAME, MEMBER_TAG, PRETTY, answer=MembersAnswer, is_discovery=True)
    def members(self, request: Request) -> Steps[Response]:
        """List the members. To follow later changes, start an event stream at the returned `index`."""
        facade = self._facade
        query = request.query()
        is_wanted = read_filter(query)
        fields: dict[str, object] = {
            "cluster_id": facade.cluster_id,
            "local_id": facade.members.local().id,
            "index": facade.events.index,
            "generation": facade.generation,
            "is_leaving": facade.is_leaving,
            "awareness": facade.awareness,
        }
        if facade.catalog.completeness.is_partial:
            fields |= {
                "partial": True,
                "isolated": facade.catalog.completeness.has_lost_cluster,
                "missing": facade.catalog.missing(),
            }
        members = yield from self._members.choose(is_wanted, query.is_pretty)
        fields |= {"agreeing": self._members.agreeing, "members": members}
        whole = JsonObject(fields.items()) if isinstance(members, JsonList) else fields
        return (yield from write_response(whole, query.is_pretty))

    @operation(Scope.NODE_READ, PRETTY, answer=TagsAnswer)
    def own_tags(self, request: Request) -> Response:
        """Show this node's tags, both those from its configuration and those set at run time."""
        return json_response(request, {"tags": dict(self._facade.members.local().tags)})

    @operation(Scope.NODE_READ, PRETTY, answer=ExplanationAnswer)
    def explain(self, request: Request, node: str) -> Response:
        """Explain the status of a member, given its name, name.region or ID."""
        answer = self._find(node)
        if namesakes := self._facade.members.namesakes(answer["id"]):
            answer["namesakes"] = list(map(reference_answer, namesakes))
        return json_response(request, answer)

    def _find(self, node: str) -> ExplanationAnswer:
        log = self._facade.members.explain(node) if len(node) <= NODE_TEXT_MAX else None
        if log is None:
            message = f"unknown member {quote_input(node)}: GET /v1/cluster/members lists the members"
            raise Problem(404, "NOT_FOUND", message)
        return log

    @operation(Scope.ADMIN, PRETTY, body=EvictionRequest, answer=EvictionAnswer)
    async def force_leave(self, request: Request) -> Response:
        """Mark a failed member as left. The request is rejected if the member is alive."""
        body = read_body(request, EvictionRequest)
        if self._facade.members.is_awaited(body.node):
            await self._facade.cluster.force_leave(body.node, body.prune)
            return json_response(request, {"evicted": body.node})
        found = self._find(body.node)
        if found["status"] is Status.ALIVE:
            message = f"{self._facade.members.describe(found['id'])} is alive and would rejoin: stop or revoke it"
            raise Problem(409, "NOT_FAILED", message)
        await self._facade.cluster.force_leave(found["id"], body.prune)
        return json_response(request, {"evicted": found["name"]})

    @operation(Scope.NODE_READ, PRETTY, answer=MaintenanceAnswer)
    def maintenance(self, request: Request) -> Response:
        """Show whether this node is in maintenance."""
        found = NodeChecks(self._facade.catalog.local_checks().values()).node_maintenance
        return json_response(request, {"enabled": found is not None, "reason": "" if found is None else found.notes})

    @operation(Scope.ADMIN, PRETTY, body=MaintenanceChange, answer=MaintenanceAnswer)
    async def set_maintenance(self, request: Request) -> Response:
        """Turn maintenance mode on or off. While it is on, this node's services are critical."""
        change = read_body(request, MaintenanceChange)
        await self._facade.services.set_maintenance(
            None, enabled=change.enabled, reason=change.reason, token_id=request.token_id
        )
        return self.maintenance(request)

    @operation(Scope.ADMIN, STAY, PRETTY, answer=LeaveAnswer)
    async def leave(self, request: Request) -> Response:
        """Leave the cluster and exit. With `stay`, the agent keeps running and can rejoin."""
        by = describe_caller(request)
        stay = request.query().flag("stay")
        with request.waiting_for_nodes():
            await self._facade.cluster.leave(stay, by)
        return json_response(request, {"left": True, "stay": stay})

    @operation(Scope.ADMIN, PRETTY, answer=ReloadAnswer)
    async def reload(self, request: Request) -> Response:
        """Reload the configuration, like SIGHUP. If it has an error, none of it is applied."""
        try:
            report = await self._facade.reload()
        except InvalidRequest as refusal:
            raise Problem(422, "CONFIGURATION_REFUSED", str(refusal)) from None
        answer = {"changes": report.changes, "restart": report.restart, "overridden_tags": report.overridden_tags}
        return json_response(request, answer)

    @operation(Scope.ADMIN, PRETTY, body=TagChange, answer=TagsAnswer)
    async def tags(self, request: Request) -> Response:
        """Set or delete some of the node's own tags, or reset them to their configured values."""
        change = read_body(request, TagChange)
        if both := sorted(change.set.keys() & set(change.delete)):
            raise InvalidRequest(f"cannot both set and delete the tag {quote_input(both[0])}")
        tags = await self._facade.cluster.set_tags(change.set, change.delete, reset=change.reset)
        return json_response(request, {"tags": dict(tags)})
