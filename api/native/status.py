"""The route that reports the cluster's health."""

import time
from math import inf
from typing import Final, get_args

from shoal.api.facade import Facade
from shoal.api.facade.status.finding import Finding
from shoal.api.facade.status.services import ServiceState
from shoal.api.facade.tokens import Scope
from shoal.api.http.encoding import JsonObject, format_moment
from shoal.api.http.operation import operation
from shoal.api.http.pipeline import MustWait
from shoal.api.http.request import Request
from shoal.api.http.responses import Response, write_response
from shoal.api.native.answers import FindingAnswer, StatusAnswer
from shoal.api.native.handlers import Handlers
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.status import Status

SERVICES_HIDDEN: Final = "Services were not checked, because the token lacks the service:read scope."


class StatusRoutes(Handlers):
    """The handler for /v1/cluster/status."""

    @operation(Scope.NODE_READ, PRETTY, answer=StatusAnswer)
    def status(self, request: Request) -> Steps[Response]:
        """Ask all members for their health, and list the cluster's problems. The status is 200 for every verdict.

        The members' reports are cached for at least five seconds. Services are included if the token also has
        `service:read`.
        """
        self._access.require(Scope.NODE_READ, request)
        facade, is_pretty = self._facade, request.query().is_pretty
        if facade.status.survey.is_stale and not request.waited_s:
            raise MustWait(facade.status.survey.refresh, inf)  # the survey has its own timeout
        with_services = self._access.shows(Scope.SERVICE_READ, request)
        answer = yield from status_answer(facade, with_services=with_services, has_acl=self._access.enforces)
        return (yield from write_response(JsonObject(answer.items()), is_pretty))


def status_answer(facade: Facade, *, with_services: bool, has_acl: bool) -> Steps[StatusAnswer]:
    """Assess the cluster from the latest survey."""
    config = facade.config
    found = yield from facade.status.assess(with_services=with_services)
    return StatusAnswer(
        verdict=found.verdict,
        time=format_moment(time.time()),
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
