"""The cluster's license: shown with the right to read members, renewed by an admin."""

from collections.abc import Sequence

import trio
from quart import Response
from quart_trio import QuartTrio

from shoal.api.facade.license import LicenseView, LicensingView
from shoal.api.facade.node import NodeView
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.body import read_text_body
from shoal.api.http.fast_path import FastPath, RawRequest, current_request
from shoal.api.http.responses import RawResponse, encode_json
from shoal.api.http.timestamps import format_moment
from shoal.api.native.answers import LicenseAnswer, LicenseTermsAnswer
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import PRETTY
from shoal.protocol.error import InvalidRequest

LICENSE_PATH = "/v1/cluster/license"


def add_license_routes(app: QuartTrio, view: NodeView, access: Access, fast_path: FastPath) -> None:
    """Add the route of the license."""
    license = LicenseRoute(view.licensing, access)
    routes = ((LICENSE_PATH, "GET", license.show), (LICENSE_PATH, "PUT", license.apply))
    fast_path.add_routes(app, "license", routes)


class LicenseRoute:
    """Handlers over one node."""

    def __init__(self, licensing: LicensingView, access: Access) -> None:
        self._licensing = licensing
        self._access = access

    @operation(Scope.NODE_READ, PRETTY, answer=LicenseAnswer)
    def show(self, request: RawRequest) -> RawResponse:
        """Show the current license, or null if the cluster has none."""
        self._access.require(Scope.NODE_READ, request)
        return self._answer(self._licensing.current(), request)

    @operation(Scope.ADMIN, PRETTY, body=str, answer=LicenseAnswer)
    async def apply(self) -> Response:
        """Renew the license. The body is the license file; the renewal completes even if the client disconnects."""
        self._access.require(Scope.ADMIN)
        text = await read_text_body()
        if not text.strip():
            raise InvalidRequest("the body is empty, and this route takes a license file as it is")
        with trio.CancelScope(shield=True):
            license = await self._licensing.apply(text)
        return self._answer(license, current_request()).as_quart()

    def _answer(self, license: LicenseView | None, request: RawRequest) -> RawResponse:
        shown = None if license is None else license_answer(license, self._licensing.warnings())
        return RawResponse(encode_json({"license": shown}, request.query().is_pretty))


def license_answer(license: LicenseView, warnings: Sequence[str]) -> LicenseTermsAnswer:
    """Return a license with its warnings."""
    return {
        "license_id": license.license_id,
        "identity": license.identity,
        "issuer": license.issuer,
        "max_nodes": license.max_nodes,
        "issued_at": format_moment(license.issued_at),
        "expires_at": None if license.expires_at is None else format_moment(license.expires_at),
        "seats_taken": license.seats_taken,
        "warnings": warnings,
    }
