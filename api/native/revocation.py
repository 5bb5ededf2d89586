"""Routes for revocations and key rotation.

Unlike DELETE /v1/peers/{id}, these can revoke an ID that is not listed, reinstate one, and apply a revocation signed
with the operator key. Rotation belongs here because a revoked node that still has the cluster key can rejoin under a
new identity.
"""

from base64 import b64decode
from typing import Final

import msgspec

from shoal.api.facade import Revocation
from shoal.api.facade.tokens import Scope
from shoal.api.http.body import json_response, read_body
from shoal.api.http.encoding import format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.native.answers import RevocationAnswer, RevocationsAnswer, RotationAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import format_ulid

STATEMENT_TEXT_MAX: Final = 1_024
"""Base64 characters. A revocation has about 170 bytes, and a key change at most 570."""
STATEMENTS_MAX: Final = 16
"""A rotation adds and uses one key, and retires seven others at most."""


class SignedRevocation(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/revocations: an id and whether it is revoked, or a signed statement in base64."""

    id: str | None = None
    revoked: bool | None = None
    statement: str | None = None


class RotationRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/keys/rotate: optional key changes, signed with the operator key, in base64."""

    statements: tuple[str, ...] = ()


class RevocationRoutes(Handlers):
    """The handlers for /v1/cluster/revocations and /v1/cluster/keys/rotate."""

    @operation(Scope.NODE_READ, PRETTY, answer=RevocationsAnswer)
    def list(self, request: Request) -> Response:
        """List revocations and reinstatements, sorted by ID."""
        revocations = [revocation_answer(one) for one in self._facade.peers.revocations()]
        return json_response(request, {"revocations": revocations})

    @operation(Scope.ADMIN, PRETTY, body=SignedRevocation, answer=RevocationAnswer)
    async def add(self, request: Request) -> Response:
        """Revoke or reinstate an ID, and return its resulting revocation record."""
        body = read_body(request, SignedRevocation)
        peers = self._facade.peers
        if body.statement is not None and body.id is None and body.revoked is None:
            held = await peers.apply_statement(_read_statement(body.statement))
        elif body.statement is None and body.id is not None and body.revoked is not None:
            held = await peers.revoke(body.id, revoked=body.revoked)
        else:
            raise InvalidRequest("pass either id and revoked, or statement")
        return json_response(request, revocation_answer(held))

    @operation(Scope.ADMIN, PRETTY, body=RotationRequest, is_body_optional=True, answer=RotationAnswer)
    async def rotate(self, request: Request) -> Response:
        """Rotate the cluster key. The new key is sent to all members, but never to a revoked node."""
        body = read_body(request, RotationRequest, RotationRequest())
        if len(body.statements) > STATEMENTS_MAX:
            raise InvalidRequest(f"too many statements: {len(body.statements)} (the limit is {STATEMENTS_MAX})")
        statements = [_read_statement(text) for text in body.statements]
        with request.waiting_for_nodes():
            done = await self._facade.keys.rotate(statements)
        return json_response(request, done)


def revocation_answer(revocation: Revocation) -> RevocationAnswer:
    """Return one revocation."""
    return {
        "id": format_ulid(revocation.subject),
        "revoked": revocation.revoked,
        "version": revocation.version,
        "issuer": format_ulid(revocation.issuer),
        "at": format_moment(revocation.version / 1000),
    }


def _read_statement(text: str) -> bytes:
    try:
        if len(text) <= STATEMENT_TEXT_MAX:
            return b64decode(text, validate=True)
    except ValueError:
        pass
    raise InvalidRequest("expected a signed statement in base64")
