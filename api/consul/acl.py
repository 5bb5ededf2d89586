"""Consul's access control lists: Shoal does not have them, and its own tokens have routes of their own."""

from typing import Final

from shoal.api.http.auth import Access
from shoal.api.http.pipeline import HttpApp
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response
from shoal.api.openapi.operation import operation

METHODS: Final = ("GET", "PUT", "DELETE", "POST")
DISABLED: Final = "ACL support disabled"
ELSEWHERE: Final = "tokens are made, listed and revoked at /v1/cluster/tokens, by an admin's token"


def add_acl_routes(app: HttpApp, access: Access) -> None:
    """Refuse all that is under /v1/acl."""

    @operation(status=401)
    async def refuse(_request: Request, rest: str) -> Response:
        """Not supported: Shoal does not implement Consul's ACL API. Use /v1/cluster/tokens instead.

        Raises:
            Problem: 401 or 404.
        """
        del rest
        if access.enforces:
            raise Problem(404, "NOT_FOUND", f"there are no policies and roles here: {ELSEWHERE}")
        raise Problem(401, "DISABLED", DISABLED)

    app.add_routes((("/v1/acl/<rest:rest>", METHODS, refuse),))
