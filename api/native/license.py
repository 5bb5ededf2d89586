"""Routes that show and renew the license."""

from shoal.api.facade import License
from shoal.api.facade.tokens import Scope
from shoal.api.http.body import json_response, read_text_body
from shoal.api.http.encoding import format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.native.answers import LicenseAnswer, LicenseTermsAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.protocol.error import InvalidRequest


class LicenseRoutes(Handlers):
    """The handlers for /v1/cluster/license."""

    @operation(Scope.NODE_READ, PRETTY, answer=LicenseAnswer)
    def show(self, request: Request) -> Response:
        """Show the current license, or null if the cluster has none."""
        return json_response(request, {"license": self._terms(self._facade.licensing.current())})

    @operation(Scope.ADMIN, PRETTY, body=str, answer=LicenseAnswer)
    async def apply(self, request: Request) -> Response:
        """Renew the license. The body is the license file; the renewal completes even if the client disconnects."""
        text = read_text_body(request)
        if not text.strip():
            raise InvalidRequest("the body is empty: send the contents of a license file")
        license = await self._facade.licensing.apply(text)
        return json_response(request, {"license": self._terms(license)})

    def _terms(self, license: License | None) -> LicenseTermsAnswer | None:
        """Return a license with its warnings."""
        if license is None:
            return None
        return {
            "license_id": license.license_id,
            "identity": license.identity,
            "issuer": license.issuer,
            "max_nodes": license.max_nodes,
            "issued_at": format_moment(license.issued_at_ms / 1000),
            "expires_at": None if license.expires_at_ms is None else format_moment(license.expires_at_ms / 1000),
            "seats_taken": self._facade.licensing.seats_taken,
            "warnings": self._facade.licensing.warnings(),
        }
