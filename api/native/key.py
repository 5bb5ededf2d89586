"""Routes that list, add, use and retire cluster keys. Responses contain key IDs, never the keys."""

from base64 import b64decode
from functools import partial

import msgspec

from shoal.api.facade.tokens import Scope
from shoal.api.http.body import json_response, read_body
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request, parse_field
from shoal.api.http.responses import Problem, Response, quote_input
from shoal.api.native.answers import KeyAnswer, KeyChangeAnswer, KeysAnswer, RetiredKeyAnswer
from shoal.api.openapi.parameters import FORCE, PRETTY
from shoal.protocol.error import InvalidRequest


class NewKey(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of POST /v1/cluster/keys: a 32-byte key in base64. If it is omitted, the node generates one.

    A cluster with an operator key instead needs `statement`: any key change signed with that key, in base64. Unknown
    fields are rejected, so that a typo cannot result in a random key.
    """

    key: str | None = None
    statement: str | None = None


class KeyRoutes(Handlers):
    """The handlers for /v1/cluster/keys."""

    @operation(Scope.ADMIN, PRETTY, answer=KeysAnswer)
    def list(self, request: Request) -> Response:
        """List the cluster keys, and how many members have confirmed each."""
        answer: KeysAnswer = {"keys": self._facade.keys.list(), "version": self._facade.keys.version}
        if (certificate := self._facade.keys.ca_certificate) is not None:
            answer["ca_certificate"] = certificate
        return json_response(request, answer)

    @operation(
        Scope.ADMIN, FORCE, PRETTY,
        body=NewKey, is_body_optional=True, answer=KeyChangeAnswer, status=201, also=(200,),
    )  # fmt: skip
    async def add(self, request: Request) -> Response:
        """Add a cluster key and distribute it to all members."""
        body = read_body(request, NewKey, NewKey())
        if body.statement is not None:
            return await self._apply_statement(request, body)
        secret = None if body.key is None else _read_base64(body.key, "key")
        if secret == b"":  # the node would treat it as missing and generate a key
            raise InvalidRequest("key is empty: pass 32 bytes in base64, or omit it")
        key = await self._facade.keys.add(secret)
        return json_response(request, key, 201)

    async def _apply_statement(self, request: Request, body: NewKey) -> Response:
        """Apply a signed change of keys."""
        if body.key is not None or body.statement is None:
            raise InvalidRequest("pass either key or statement")
        statement = _read_base64(body.statement, "statement")
        force = request.query().flag("force")
        key = await self._facade.keys.apply_statement(statement, force)
        return json_response(request, {"retired": key} if isinstance(key, str) else key)

    @operation(Scope.ADMIN, FORCE, PRETTY, answer=KeyAnswer)
    async def use(self, request: Request, key_id: str) -> Response:
        """Switch the cluster to a key. Without `force`, all live members must have confirmed it."""
        force = request.query().flag("force")
        key = await self._facade.keys.use(key_id, force)
        if key is None:
            raise _no_such_key(key_id)
        return json_response(request, key)

    @operation(Scope.ADMIN, FORCE, PRETTY, answer=RetiredKeyAnswer)
    async def retire(self, request: Request, key_id: str) -> Response:
        """Remove a key from the cluster. Without `force`, all live members must have confirmed the active key."""
        force = request.query().flag("force")
        if not await self._facade.keys.retire(key_id, force):
            raise _no_such_key(key_id)
        return json_response(request, {"retired": key_id})


def _read_base64(text: str, field: str) -> bytes:
    return parse_field(field, partial(b64decode, validate=True), text, f"{field} is not base64")


def _no_such_key(key_id: str) -> Problem:
    return Problem(
        404, "NOT_FOUND", f"unknown key {quote_input(key_id)}: GET /v1/cluster/keys lists the installed keys"
    )
