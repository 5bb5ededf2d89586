"""Access control: the one place where a token is read and a right is required.

Rights are scopes (`api.facade.tokens.Scope`). Those in `ALWAYS_ASKED` are always required: they guard what changes the
node itself, its keys and its tokens, and the Peers API. The others are required only under access control lists
(`--acl`), as in Nomad and Consul: without them no token is looked at, which is why HTTP then stays on loopback.

The right is checked before anything else: a client that may not read a peer does not learn whether it exists. Each
dialect reads the token from its own places and has its own refusals (`Wording`). The node compares tokens, in constant
time; nothing here keeps or logs one.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from werkzeug.datastructures import Headers

from shoal.api.facade.node import NodeView
from shoal.api.facade.tokens import Scope
from shoal.api.http.request import Query, Request, TokenReader
from shoal.api.http.responses import Problem

TOKEN_LENGTH_MAX: Final = 512
"""Longer than any token made here; longer ones are unknown without a lookup."""

ANONYMOUS: Final = "anonymous"
"""What Consul's clients may send in place of no token."""

ALWAYS_ASKED: Final = frozenset({Scope.ADMIN, Scope.PEERS_READ, Scope.PEERS_WRITE})
"""With and without access control lists."""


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
    """Return, for the log, the id of the token and the address of the current request."""
    client = request.scope.get("client")
    return f"asked by HTTP with the token {token_id}" + (f" from {client[0]}" if client else "")


@dataclass(frozen=True, slots=True)
class AccessRefusal:
    """A refusal of one dialect; `{scope}` in the sentence becomes the required right."""

    status: int
    code: str
    sentence: str
    headers: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Wording:
    """The refusals of one dialect."""

    missing: AccessRefusal
    """No token."""
    unknown: AccessRefusal
    """An unknown or expired token."""
    lacking: AccessRefusal
    """A token without the right."""
    endings: Mapping[Scope, str] = field(default_factory=dict)
    """Appended to a refusal of some rights, unless the token is unknown."""


_CHALLENGE: Final = {"WWW-Authenticate": "Bearer"}

NATIVE_WORDING: Final = Wording(
    AccessRefusal(401, "UNAUTHORIZED", "this route needs a token: send `Authorization: Bearer TOKEN`", _CHALLENGE),
    AccessRefusal(401, "UNAUTHORIZED", "this token is not known here, or has expired", _CHALLENGE),
    AccessRefusal(403, "FORBIDDEN", "this token does not carry the right {scope}"),
)
"""For our own routes and the Peers API."""

NOMAD_WORDING: Final = Wording(
    AccessRefusal(403, "FORBIDDEN", "Permission denied"),
    AccessRefusal(403, "FORBIDDEN", "ACL token not found"),
    AccessRefusal(403, "FORBIDDEN", "Permission denied"),
)

CONSUL_WORDING: Final = Wording(
    AccessRefusal(403, "FORBIDDEN", "Permission denied"),
    AccessRefusal(403, "FORBIDDEN", "ACL not found"),
    AccessRefusal(403, "FORBIDDEN", "Permission denied"),
    {Scope.SERVICE_WRITE: ": Missing service:write"},
)


class Access:
    """Checks rights for the routes of one dialect."""

    def __init__(
        self, view: NodeView, read_token: TokenReader, enforces: bool, wording: Wording, *, protects_join: bool = False
    ) -> None:
        """`read_token` reads the token of a request; `enforces`: access control lists are on."""
        self.protects_join = protects_join
        """Whether Nomad's join, which is open by default, requires agent:write under access control lists."""
        self._view = view
        self._read_token = read_token
        self._enforces = enforces
        self._wording = wording

    def require(self, scope: Scope, request: Request) -> str:
        """Check a right; return the id of the token, empty where none is required.

        Raises:
            Problem: the right is required, and the token is missing, unknown, or lacks it.
        """
        verdict = self._judge(scope, request)
        if isinstance(verdict, AccessRefusal):
            raise self._problem(verdict, scope)
        return verdict

    def shows(self, scope: Scope, request: Request) -> bool:
        """Return whether a list is shown. Without the right it is answered as if empty, as Consul does.

        Raises:
            Problem: the token is unknown.
        """
        verdict = self._judge(scope, request)
        if verdict is self._wording.unknown:
            raise self._problem(verdict, scope)
        return not isinstance(verdict, AccessRefusal)

    def follow(self, scope: Scope, request: Request) -> Callable[[], bool]:
        """Return a function that checks, also after the current request, whether its token still has a right."""
        return lambda: not isinstance(self._judge(scope, request), AccessRefusal)

    @property
    def enforces(self) -> bool:
        """Whether access control lists are on."""
        return self._enforces

    def _judge(self, scope: Scope, request: Request) -> AccessRefusal | str:
        if not self._enforces and scope not in ALWAYS_ASKED:
            return ""
        secret = request.token(self._read_token)
        if not secret:
            return self._wording.missing
        is_possible = len(secret) <= TOKEN_LENGTH_MAX and secret.isascii()
        authority = self._view.tokens.authorize(secret) if is_possible else None
        if authority is None:
            return self._wording.unknown
        return authority.id if authority.allows(scope) else self._wording.lacking

    def _problem(self, refusal: AccessRefusal, scope: Scope) -> Problem:
        ending = "" if refusal is self._wording.unknown else self._wording.endings.get(scope, "")
        sentence = refusal.sentence.format(scope=scope.value) + ending
        return Problem(refusal.status, refusal.code, sentence, dict(refusal.headers))


def require_join(request: Request, access: Access, view: NodeView) -> None:
    """Check the scope for Nomad's join, which is open as in Nomad unless it is protected or would reverse a leave.

    Raises:
        Problem: as `Access.require` for agent:write.
    """
    if access.protects_join or view.is_leaving:
        access.require(Scope.AGENT_WRITE, request)
