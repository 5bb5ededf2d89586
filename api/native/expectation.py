"""Routes that say where services are expected. They change status and alerts for the whole cluster, but no lookup."""

from typing import Literal

import msgspec

from shoal.api.facade.tokens import Scope
from shoal.api.http.blocking import require_servable, require_sync
from shoal.api.http.body import json_response, read_body
from shoal.api.http.encoding import format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response, quote_input
from shoal.api.native.answers import ClearedExpectationAnswer, ExpectationAnswer, ExpectationsAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.protocol.catalog.expectation import Expectation, Where
from shoal.protocol.catalog.read_policy import Result


class ExpectationChange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of PUT /v1/cluster/expectations/NAME. By default, the service is expected in this node's datacenter."""

    where: Literal["datacenters", "anywhere", "never"] = "datacenters"
    datacenters: list[str] | None = None
    """Those that must each have a usable instance."""


class ExpectationRoutes(Handlers):
    """The handlers for /v1/cluster/expectations."""

    @operation(Scope.SERVICE_READ, PRETTY, answer=ExpectationsAnswer)
    def list(self, request: Request) -> Response:
        """List the cluster's expectations, sorted by name."""
        require_sync(request, self._facade.catalog)
        expectations = self._facade.expectations.current()
        if not expectations:
            require_servable(request, self._facade.catalog, Result.NOTHING)
        return json_response(request, {"expectations": [_answer(one) for one in expectations]})

    @operation(Scope.ADMIN, PRETTY, body=ExpectationChange, is_body_optional=True, answer=ExpectationAnswer)
    async def put(self, request: Request, name: str) -> Response:
        """Set where a service is expected. With `never`, a name that ends in `*` is a prefix."""
        change = read_body(request, ExpectationChange, ExpectationChange())
        where = Where(change.where)
        own = [self._facade.catalog.datacenter] if where is Where.DATACENTERS else []
        datacenters = own if change.datacenters is None else change.datacenters
        return json_response(request, _answer(await self._facade.expectations.put(name, where, datacenters)))

    @operation(Scope.ADMIN, PRETTY, answer=ClearedExpectationAnswer)
    async def clear(self, request: Request, name: str) -> Response:
        """Remove the expectation for a name or prefix. The lost services that it covers are retired."""
        if not await self._facade.expectations.clear(name):
            raise Problem(404, "NOT_FOUND", f"this node knows no expectation for {quote_input(name)}")
        return json_response(request, {"cleared": name.lower()})


def _answer(expectation: Expectation) -> ExpectationAnswer:
    return {
        "service": expectation.service,
        "where": expectation.where.value,
        "datacenters": expectation.datacenters,
        "changed_at": format_moment(expectation.written_at_ms / 1_000),
    }
