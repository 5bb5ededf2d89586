"""Routes that compute something from the member list: the round-trip time of a pair, and the owner of a key."""

from typing import Final

from shoal.api.facade.members import MemberView
from shoal.api.facade.rendezvous import read_weight, score
from shoal.api.facade.round_trip import estimate_round_trip
from shoal.api.facade.tokens import Scope
from shoal.api.http.blocking import require_servable
from shoal.api.http.body import json_response
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response, quote_input
from shoal.api.native.answers import MemberRefAnswer, OwnerAnswer, RoundTripAnswer
from shoal.api.native.member import member_answer
from shoal.api.native.member_filter import FILTERS_MAX
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.read_policy import Result
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

LIVE: Final = (Status.ALIVE, Status.SUSPECT)
TO: Final = Parameter("to", "A member's name, name.region or ID.", is_required=True)
FROM: Final = Parameter("from", "The other member. The default is this node.")
KEY: Final = Parameter("key", "The key to look up.", is_required=True)
RING_TAG: Final = Parameter("tag", "Only members with this tag, as `key=value`. Repeat to require all.", list[str])
WEIGHT_TAG: Final = Parameter("weight_tag", "The tag that holds each member's weight, from 1 to 100.")


class LookupRoutes(Handlers):
    """The handlers for /v1/cluster/rtt and /v1/cluster/owner."""

    @operation(Scope.NODE_READ, TO, FROM, PRETTY, answer=RoundTripAnswer)
    def rtt(self, request: Request) -> Response:
        """Estimate the round-trip time between two live members."""
        query = request.query()
        if not (to := query.first("to")):
            raise InvalidRequest("the parameter `to` is required: pass a member's name or ID")
        source = self._find_live(query.first("from") or self._facade.members.local_id)
        target = self._find_live(to)
        rtt_s, method = estimate_round_trip(source, target) or (None, None)
        answer: RoundTripAnswer = {
            "source": reference_answer(source),
            "target": reference_answer(target),
            "rtt_s": rtt_s,
            "method": method,
        }
        return json_response(request, answer)

    def _find_live(self, text: str) -> MemberView:
        members = self._facade.members
        member = members.find(text)
        if member is None:
            message = f"unknown member {quote_input(text)}: GET /v1/cluster/members lists the members"
            raise Problem(404, "NOT_FOUND", message)
        if member.status not in LIVE:
            message = f"{members.describe(member.id)} is listed as {member.status.value}, so it has no round-trip time"
            raise Problem(409, "NOT_LIVE", message)
        return member

    @operation(Scope.NODE_READ, KEY, RING_TAG, WEIGHT_TAG, PRETTY, answer=OwnerAnswer)
    def owner(self, request: Request) -> Steps[Response]:
        """Return the live member that owns a key. The result is the same as that of `shoal.ring`."""
        query = request.query()
        if (key := query.first("key")) is None:
            raise InvalidRequest("the parameter `key` is required")
        tags = _read_tags(query.every("tag"))
        weight_tag = query.first("weight_tag") or ""
        best: MemberView | None = None
        best_score = b""
        count = 0
        for member in self._facade.members.all():
            if member.status in LIVE and tags <= member.all_tags.items():
                count += 1
                if (own := score(key, member.id, read_weight(member.tags.get(weight_tag, "")))) >= best_score:
                    best, best_score = member, own
            yield
        if best is None:
            require_servable(request, self._facade.catalog, Result.NOTHING)
            wanted = " ".join(sorted(map("=".join, tags)))
            message = f"no live member has {quote_input(wanted)}" if wanted else "no member is alive"
            raise Problem(404, "NO_OWNER", message)
        owner = member_answer(best, self._facade.catalog.node_maintenance(best.id))
        answer: OwnerAnswer = {"key": key, "owner": owner, "member_count": count}
        return json_response(request, answer)


def reference_answer(member: MemberView) -> MemberRefAnswer:
    """Return the fields that identify a member."""
    return {"id": member.id, "name": member.name, "address": str(member.address), "status": member.status}


def _read_tags(texts: list[str]) -> set[tuple[str, str]]:
    if len(texts) > FILTERS_MAX:
        raise InvalidRequest(f"too many tag filters: {len(texts)} (the limit is {FILTERS_MAX})")
    for text in texts:
        if "=" not in text:
            raise InvalidRequest(f"the tag {quote_input(text)} has no value: use key=value")
    return {text.partition("=")[::2] for text in texts}
