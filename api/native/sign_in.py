"""Signing in to the page without typing a token: an admin gets a code, and a browser exchanges it once for a token."""

import secrets
import time
from hashlib import sha256
from typing import Final

import msgspec
import trio

from shoal.api.facade import Facade
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.body import read_body, secret_response
from shoal.api.http.pipeline import POST, HttpApp
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response
from shoal.api.native.answers import CodeAnswer, SignedInAnswer
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import PRETTY

CODE_LASTS_S: Final = 60.0
"""A browser opens the address at once; what is found later in a history or a log is of no use."""
CODES_MAX: Final = 16
"""Codes that wait for their browser; a newer one replaces the oldest."""
TOKEN_NAME: Final = "page"
TOKEN_LASTS_S: Final = 8 * 3_600.0
"""A working day; the page keeps the token in memory alone, so it ends with the tab."""
TOKEN_SCOPES: Final = (Scope.NODE_READ.value, Scope.SERVICE_READ.value)
"""What the page shows, and nothing that it could change."""


def add_sign_in_routes(app: HttpApp, view: Facade, access: Access) -> None:
    """Add the routes under /v1/cluster/sign-in; a code counts at the listener that made it."""
    sign_in = SignInRoutes(view, access)
    app.add_routes(
        (("/v1/cluster/sign-in/codes", POST, sign_in.create_code), ("/v1/cluster/sign-in", POST, sign_in.exchange))
    )


class CodeExchange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/sign-in."""

    code: str


class SignInRoutes:
    """Handlers over one node; codes are in memory alone, as hashes."""

    def __init__(self, view: Facade, access: Access) -> None:
        self._view = view
        self._access = access
        self._codes: dict[bytes, float] = {}
        """Hash to the monotonic time at which it expires, the oldest first."""

    @operation(Scope.ADMIN, PRETTY, answer=CodeAnswer, status=201)
    async def create_code(self, request: Request) -> Response:
        """Create a single-use sign-in code for the dashboard. It expires after a minute."""
        self._access.require(Scope.ADMIN, request)
        code = secrets.token_urlsafe(16)
        while len(self._codes) >= CODES_MAX:
            del self._codes[next(iter(self._codes))]
        self._codes[_hash(code)] = time.monotonic() + CODE_LASTS_S
        return secret_response(request, {"code": code, "expires_in_s": CODE_LASTS_S})

    @operation(None, PRETTY, body=CodeExchange, answer=SignedInAnswer, status=201)
    async def exchange(self, request: Request) -> Response:
        """Exchange a single-use sign-in code for a read-only token."""
        body = read_body(request, CodeExchange)
        if self._codes.pop(_hash(body.code), 0.0) <= time.monotonic():
            sentence = "this code was used already, or is older than a minute: `shoal ui` makes another"
            raise Problem(401, "UNAUTHORIZED", sentence, {"WWW-Authenticate": "Bearer"})
        with trio.CancelScope(shield=True):
            made = await self._view.tokens.create(TOKEN_NAME, TOKEN_SCOPES, TOKEN_LASTS_S)
        return secret_response(request, {"token": made.secret, "expires_in_s": TOKEN_LASTS_S})


def _hash(code: str) -> bytes:
    return sha256(code.encode(errors="surrogatepass")).digest()
