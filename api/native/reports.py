"""The parts of the status and journal routes that need no HTTP, which embedded nodes use too."""

from collections.abc import Callable
from math import inf
from typing import Any, Final, get_args

from shoal.api.facade import Facade
from shoal.api.facade.journal import Search
from shoal.api.facade.moments import format_moment, read_moment
from shoal.api.facade.status.finding import Finding
from shoal.api.facade.status.services import ServiceState
from shoal.api.facade.tokens import Scope
from shoal.api.native.answers import FindingAnswer, StatusAnswer
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

SERVICES_HIDDEN: Final = "Services were not checked, because the token lacks the service:read scope."


LIMIT: Final = 200
LIMIT_MAX: Final = 1_000
SCOPES: Final = {
    "member": Scope.NODE_READ,
    "service": Scope.SERVICE_READ,
    "check": Scope.SERVICE_READ,
    "admin": Scope.ADMIN,
    "agent": Scope.NODE_READ,
}


def status_answer(facade: Facade, *, with_services: bool, has_acl: bool) -> Steps[StatusAnswer]:
    """Assess the cluster from the latest survey."""
    config = facade.config
    found = yield from facade.status.assess(with_services=with_services)
    return StatusAnswer(
        verdict=found.verdict,
        time=format_moment(wall_time()),
        node=facade.members.local().name,
        members={status.value: found.members[status] for status in Status},
        services={state: found.services[state] for state in get_args(ServiceState)},
        findings=list(map(_finding_answer, found.findings)),
        notes=found.notes if with_services else [*found.notes, SERVICES_HIDDEN],
        asked=found.responded_count + len(found.unresponsive) + len(found.outdated),
        responded=found.responded_count,
        unresponsive=found.unresponsive,
        outdated=found.outdated,
        security={
            "acl": has_acl,
            "tls": config.http_tls_cert is not None,
            "operator_key": config.revocation_operator_key is not None,
        },
    )


def _finding_answer(finding: Finding) -> FindingAnswer:
    return FindingAnswer(
        kind=finding.kind,
        severity="critical" if finding.is_critical else "warning",
        summary=finding.summary,
        members=finding.members,
        services=finding.services,
        advice=finding.advice,
    )


def read_search(parameter: Callable[[str], str | None], kinds: list[str]) -> Search:
    """Build a search from its parameters, which `parameter` returns by name."""
    since = read_moment(text) if (text := parameter("since")) else -inf
    until = read_moment(text, "until") if (text := parameter("until")) else inf
    if since > until:
        raise InvalidRequest("since is later than until: swap them")
    limit = _parse_number(parameter("limit") or str(LIMIT)) or 0
    if not 1 <= limit <= LIMIT_MAX:
        raise InvalidRequest(f"limit must be a whole number from 1 to {LIMIT_MAX}")
    cursor = _parse_number(text := parameter("cursor") or "")
    if text and cursor is None:
        raise InvalidRequest("invalid cursor: pass the `next` field of the previous page")
    return Search(kinds, limit, parameter("name") or "", since, until, cursor)


def entry_answer(fields: dict[str, Any]) -> dict[str, Any]:
    """Return a stored entry as a `JournalEntryAnswer`."""
    if "until" in fields:
        fields["until"] = format_moment(fields["until"])
    return {"time": format_moment(fields.pop("at")), "kind": fields["kind"], "event": fields["event"], **fields}


def _parse_number(text: str) -> int | None:
    """Return an unsigned 64-bit integer, or None if the text is not one."""
    is_number = text.isascii() and text.isdigit() and len(text) <= len(str(2**64))
    return int(text) if is_number and int(text) < 2**64 else None
