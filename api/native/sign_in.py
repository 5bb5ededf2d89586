"""Dashboard sign-in: an admin creates a single-use code, and the browser exchanges it for a read-only token.

The code and the token both end with their issuer, which is the admin's token.
"""

import secrets
import time
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from shoal.api.facade import Facade
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.body import read_body, secret_response
from shoal.api.http.dashboard_token import TOKEN_LASTS_S, TOKEN_NAME, TOKEN_SCOPES
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response
from shoal.api.native.answers import CodeAnswer, SignedInAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.protocol.bounded import put_bounded

CODE_LASTS_S: Final = 60.0
"""Short, so that a code found later in a browser history or a log is useless."""
CODES_MAX: Final = 16
"""Unused codes. A new one evicts the oldest."""


class CodeExchange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/sign-in."""

    code: str


class _UnusedCode(NamedTuple):
    expires_at: float
    """In monotonic time."""
    issuer_id: str


class SignInRoutes(Handlers):
    """The handlers for /v1/cluster/sign-in. Codes are kept hashed in memory, and work only on their own listener."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._codes: dict[bytes, _UnusedCode] = {}
        """By hash, the oldest first."""

    @operation(Scope.ADMIN, PRETTY, answer=CodeAnswer, status=201)
    async def create_code(self, request: Request) -> Response:
        """Create a single-use sign-in code for the dashboard. It expires after a minute."""
        code = secrets.token_urlsafe(16)
        unused = _UnusedCode(time.monotonic() + CODE_LASTS_S, request.token_id)
        put_bounded(self._codes, _hash(code), unused, CODES_MAX)
        return secret_response(request, {"code": code, "expires_in_s": CODE_LASTS_S})

    @operation(None, PRETTY, body=CodeExchange, answer=SignedInAnswer, status=201)
    async def exchange(self, request: Request) -> Response:
        """Exchange a single-use sign-in code for a read-only token, which ends with the token that created the code."""
        body = read_body(request, CodeExchange)
        tokens = self._facade.tokens
        code = self._codes.pop(_hash(body.code), None)
        if code is None or code.expires_at <= time.monotonic():
            raise _rejection("this code has already been used or is more than a minute old")
        if not tokens.is_valid(code.issuer_id):
            raise _rejection("the token that created this code was revoked or has expired")
        secret, _ = await tokens.create(TOKEN_NAME, TOKEN_SCOPES, TOKEN_LASTS_S, issuer_id=code.issuer_id)
        return secret_response(request, {"token": secret, "expires_in_s": TOKEN_LASTS_S})


def _rejection(reason: str) -> Problem:
    return Problem(401, "UNAUTHORIZED", f"{reason}: run `shoal ui` to get a new one", {"WWW-Authenticate": "Bearer"})


def _hash(code: str) -> bytes:
    return sha256(code.encode(errors="surrogatepass")).digest()
