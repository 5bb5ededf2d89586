"""The route that reports the cluster's health."""

from math import inf

from shoal.api.facade.tokens import Scope
from shoal.api.http.encoding import JsonObject
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.pipeline import MustWait
from shoal.api.http.request import Request
from shoal.api.http.responses import Response, write_response
from shoal.api.native.answers import StatusAnswer
from shoal.api.native.reports import status_answer
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.scheduler import Steps


class StatusRoutes(Handlers):
    """The handler for /v1/cluster/status."""

    @operation(Scope.NODE_READ, PRETTY, answer=StatusAnswer)
    def status(self, request: Request) -> Steps[Response]:
        """Ask all members for their health, and list the cluster's problems. The status is 200 for every verdict.

        The members' reports are cached for at least five seconds. Services are included if the token also has
        `service:read`.
        """
        facade, is_pretty = self._facade, request.query().is_pretty
        if facade.status.survey.is_stale and not request.waited_s:
            raise MustWait(facade.status.survey.refresh, inf)  # the survey has its own timeout
        with_services = self._access.allows(request, Scope.SERVICE_READ)
        answer = yield from status_answer(facade, with_services=with_services, has_acl=self._access.enforces)
        return (yield from write_response(JsonObject(answer.items()), is_pretty))
