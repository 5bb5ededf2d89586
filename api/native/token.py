"""Routes that create, list and revoke tokens. A secret is shown only once, on creation."""

import msgspec

from shoal.api.facade import HeldToken
from shoal.api.facade.tokens import Scope
from shoal.api.http.body import json_response, read_body, secret_response
from shoal.api.http.encoding import format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request, parse_field
from shoal.api.http.responses import Problem, Response
from shoal.api.native.answers import NewTokenAnswer, RevokedTokenAnswer, TokenAnswer, TokensAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.host import wall_time
from shoal.protocol.catalog.duration import parse_seconds


class TokenRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/tokens. Unknown fields are rejected, so that a typo cannot drop the expiry."""

    name: str
    scopes: list[str]
    expires_in: str | None = None


class GrantRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/token-grants."""

    grant: bytes
    """The signed public part of a cluster token, in base64."""


class TokenRoutes(Handlers):
    """The handlers for /v1/cluster/tokens and /v1/cluster/token-grants."""

    @operation(Scope.ADMIN, PRETTY, answer=TokensAnswer)
    def list(self, request: Request) -> Response:
        """List local and cluster tokens, including expired ones, oldest first. Secrets are not included."""
        now = wall_time()
        tokens = [token_answer(token, now) for token in self._facade.tokens.list()]
        return json_response(request, {"tokens": tokens})

    @operation(Scope.ADMIN, PRETTY, body=TokenRequest, answer=NewTokenAnswer, status=201)
    async def create(self, request: Request) -> Response:
        """Create a token."""
        body = read_body(request, TokenRequest)
        expires_in_s = None if body.expires_in is None else parse_field("expires_in", parse_seconds, body.expires_in)
        secret, held = await self._facade.tokens.create(body.name, body.scopes, expires_in_s)
        token = held.stored
        answer: NewTokenAnswer = {
            "token": secret,
            "id": held.id,
            "name": token.name,
            "scopes": token.scopes,
            "created_at": format_moment(token.created_at),
            "expires_at": _moment_or_none(token.expires_at),
        }
        return secret_response(request, answer)

    @operation(Scope.ADMIN, PRETTY, body=GrantRequest, answer=TokenAnswer, status=201)
    async def register(self, request: Request) -> Response:
        """Announce a cluster token that was signed with the operator key. Its secret is not sent."""
        body = read_body(request, GrantRequest)
        held = await self._facade.tokens.register(body.grant)
        return json_response(request, token_answer(held, wall_time()), status=201)

    @operation(Scope.ADMIN, PRETTY, answer=RevokedTokenAnswer)
    async def revoke(self, request: Request, token_id: str) -> Response:
        """Revoke a token. A cluster token is revoked on every node."""
        if not await self._facade.tokens.revoke(token_id):
            # the id is not quoted: by mistake it may be a secret
            raise Problem(404, "NOT_FOUND", "unknown token ID: GET /v1/cluster/tokens lists the tokens")
        return json_response(request, {"revoked": token_id})


def token_answer(held: HeldToken, now: float) -> TokenAnswer:
    """Return one token; `now` in unix seconds."""
    token = held.stored
    answer: TokenAnswer = {
        "id": held.id,
        "name": token.name,
        "scopes": token.scopes,
        "created_at": format_moment(token.created_at),
        "expires_at": _moment_or_none(token.expires_at),
        "last_used_at": _moment_or_none(held.last_used_at),
        "expired": held.has_expired(now),
    }
    if held.is_cluster:
        answer["cluster"] = True
        answer["revoked"] = held.is_revoked
    elif held.is_revoked:
        answer["revoked"] = True
    return answer


def _moment_or_none(at: float | None) -> str | None:
    return None if at is None else format_moment(at)
