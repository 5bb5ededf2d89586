"""Routes that create, list and revoke join tokens. A token is shown only once, on creation."""

from typing import TypedDict

import msgspec

from shoal.api.facade.join_tokens import LIFETIME_S, StoredJoinToken, TokenStatus, token_status
from shoal.api.facade.tokens import Scope
from shoal.api.http.body import json_response, read_body, secret_response
from shoal.api.http.encoding import format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request, parse_field
from shoal.api.http.responses import Problem, Response
from shoal.api.native.answers import Moment, RevokedTokenAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.host import wall_time
from shoal.protocol.catalog.duration import parse_seconds


class JoinTokenRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/join-tokens. By default, one host can use the token, within an hour."""

    uses: int = 1
    expires_in: str | None = None
    address: str = ""


class JoinTokenAnswer(TypedDict):
    """A join token, without its secret."""

    id: str
    status: TokenStatus
    address: str
    uses: int
    used_by: list[str]
    created_at: Moment
    expires_at: Moment


class NewJoinTokenAnswer(JoinTokenAnswer):
    """A new join token, with its secret."""

    token: str


class JoinTokensAnswer(TypedDict):
    """The join tokens that this node has issued."""

    join_tokens: list[JoinTokenAnswer]


class JoinTokenRoutes(Handlers):
    """The handlers for /v1/cluster/join-tokens."""

    @operation(Scope.ADMIN, PRETTY, answer=JoinTokensAnswer)
    def list(self, request: Request) -> Response:
        """List the join tokens that this node has issued, including spent ones, oldest first."""
        return json_response(request, {"join_tokens": [_answer(token) for token in self._facade.join_tokens.list()]})

    @operation(Scope.ADMIN, PRETTY, body=JoinTokenRequest, is_body_optional=True, answer=NewJoinTokenAnswer, status=201)
    async def create(self, request: Request) -> Response:
        """Create a token with which new hosts obtain the cluster keys from this node."""
        body = read_body(request, JoinTokenRequest, JoinTokenRequest())
        expires_in_s = (
            LIFETIME_S if body.expires_in is None else parse_field("expires_in", parse_seconds, body.expires_in)
        )
        text, token = await self._facade.join_tokens.create(body.uses, expires_in_s, body.address)
        return secret_response(request, {"token": text, **_answer(token)})

    @operation(Scope.ADMIN, PRETTY, answer=RevokedTokenAnswer)
    async def revoke(self, request: Request, token_id: str) -> Response:
        """Revoke a join token. Hosts that have used it stay members."""
        if not await self._facade.join_tokens.revoke(token_id):
            # the ID is not quoted: by mistake it may be a secret
            message = "this node did not issue a join token with that ID: GET /v1/cluster/join-tokens lists them"
            raise Problem(404, "NOT_FOUND", message)
        return json_response(request, {"revoked": token_id})


def _answer(token: StoredJoinToken) -> JoinTokenAnswer:
    return {
        "id": token.id,
        "status": token_status(token, wall_time()),
        "address": token.address,
        "uses": token.uses,
        "used_by": list(token.used_by.values()),
        "created_at": format_moment(token.created_at),
        "expires_at": format_moment(token.expires_at),
    }
