"""Read a request's token and word a rejection, each as the dialect does. The facade decides whether access is granted.

Without `--acl` only the scopes in `ALWAYS_ENFORCED` need a token, which is why HTTP then stays on loopback. Handlers
check access first, so a client that may not read an object does not learn whether it exists. No token is logged.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final, NamedTuple

from shoal.api.facade import Facade
from shoal.api.facade.errors import AccessDenied, MissingToken, UnknownToken
from shoal.api.facade.tokens import ALWAYS_ENFORCED, Scope
from shoal.api.http.request import Headers, Query, Request, TokenReader
from shoal.api.http.responses import Problem

ANONYMOUS: Final = "anonymous"
"""What Consul's clients may send in place of no token."""


def bearer_token(headers: Headers, query: bytes = b"") -> str:
    """Return the token of `Authorization: Bearer T`, the scheme in any case. Never from the query."""
    del query
    words = headers.get("Authorization", "").split(None, 2)
    return words[1] if len(words) > 1 and words[0].lower() == "bearer" else ""


def nomad_token(headers: Headers, query: bytes = b"") -> str:
    """Return the token of `X-Nomad-Token`, trimmed, else the bearer token. Never from the query."""
    return headers.get("X-Nomad-Token", "").strip() or bearer_token(headers, query)


def consul_token(headers: Headers, query: bytes = b"") -> str:
    """Return the token of `?token=`, else `X-Consul-Token`, trimmed, else the bearer token.

    Raises:
        InvalidRequest: the query cannot be read.
    """
    token = Query.parse(query).first("token") or consul_header_token(headers)
    return "" if token == ANONYMOUS else token


def consul_header_token(headers: Headers, query: bytes = b"") -> str:
    """Return the token of `X-Consul-Token`, trimmed, else the bearer token. Never from the query."""
    return headers.get("X-Consul-Token", "").strip() or bearer_token(headers, query)


def describe_caller(request: Request, token_id: str) -> str:
    """Describe who sent a request, for the log."""
    client = request.scope.get("client")
    return f"requested over HTTP with token {token_id}" + (f" from {client[0]}" if client else "")


class Rejection(NamedTuple):
    """An error response; `{scope}` in the message is replaced with the required scope."""

    status: int
    message: str


@dataclass(frozen=True, slots=True)
class Wording:
    """How one dialect rejects a missing token, an unknown or expired one, and one that lacks the scope."""

    missing: Rejection
    unknown: Rejection
    lacking: Rejection
    suffixes: Mapping[Scope, str] = field(default_factory=dict)
    """Appended to the message for some scopes, unless the token is unknown."""

    def problem(self, denied: AccessDenied, scope: Scope) -> Problem:
        """Return the HTTP error for a failed access check."""
        if isinstance(denied, UnknownToken):
            status, message = self.unknown
        else:
            status, message = self.missing if isinstance(denied, MissingToken) else self.lacking
            message = message.format(scope=scope.value) + self.suffixes.get(scope, "")
        if status == HTTPStatus.UNAUTHORIZED:
            return Problem(status, "UNAUTHORIZED", message, {"WWW-Authenticate": "Bearer"})
        return Problem(status, "FORBIDDEN", message)


NATIVE_WORDING: Final = Wording(
    Rejection(401, "this route needs a token: send `Authorization: Bearer TOKEN`"),
    Rejection(401, "this token was not found or has expired"),
    Rejection(403, "this token does not have the {scope} scope"),
)
"""For the native routes and the Peers API."""

NOMAD_WORDING: Final = Wording(
    Rejection(403, "Permission denied"),
    Rejection(403, "ACL token not found"),
    Rejection(403, "Permission denied"),
)

CONSUL_WORDING: Final = Wording(
    Rejection(403, "Permission denied"),
    Rejection(403, "ACL not found"),
    Rejection(403, "Permission denied"),
    {Scope.SERVICE_WRITE: ": Missing service:write"},
)


class Access:
    """Access control for the routes of one dialect."""

    def __init__(
        self, facade: Facade, read_token: TokenReader, enforces: bool, wording: Wording, *, protects_join: bool = False
    ) -> None:
        self.enforces = enforces
        """Whether `--acl` is on."""
        self.protects_join = protects_join
        """Whether `--acl` also covers Nomad's join, which is open by default."""
        self._tokens = facade.tokens
        self._read_token = read_token
        self._wording = wording

    def require(self, scope: Scope, request: Request) -> str:
        """Return the ID of the authorizing token, or an empty string if none is needed. Raises `Problem` otherwise."""
        try:
            return self._authorize(scope, request)
        except AccessDenied as denied:
            raise self._wording.problem(denied, scope) from None

    def shows(self, scope: Scope, request: Request) -> bool:
        """Return whether a list is visible. As in Consul, only an unknown token is an error."""
        try:
            self._authorize(scope, request)
        except UnknownToken as denied:
            raise self._wording.problem(denied, scope) from None
        except AccessDenied:
            return False
        return True

    def follow(self, scope: Scope, request: Request) -> Callable[[], bool]:
        """Return a function with which a stream checks that its token is still valid."""

        def is_allowed() -> bool:
            try:
                self._authorize(scope, request)
            except AccessDenied:
                return False
            return True

        return is_allowed

    def attribute(self, request: Request) -> None:
        """Let the journal name a request's token without requiring one."""
        self._tokens.attribute(lambda: request.token(self._read_token))

    def _authorize(self, scope: Scope, request: Request) -> str:
        if not self.enforces and scope not in ALWAYS_ENFORCED:
            self.attribute(request)
            return ""
        return self._tokens.authorize(request.token(self._read_token), scope)


def require_join(request: Request, access: Access, facade: Facade) -> None:
    """Check access to Nomad's join, which is open as in Nomad unless it is protected or would reverse a leave."""
    if access.protects_join or facade.is_leaving:
        access.require(Scope.AGENT_WRITE, request)
    else:
        access.attribute(request)
