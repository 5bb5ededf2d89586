"""In-memory tokens: some that always exist, and those that a test creates."""

from collections.abc import Sequence
from dataclasses import dataclass

from shoal.api.facade import errors
from shoal.api.facade.tokens import NewToken, Scope, TokenView
from shoal.api.http.responses import Problem
from shoal.protocol.error import InvalidRequest

ADMIN_TOKEN = "the-admin-token"
WEAK_TOKEN = "a-token-without-rights"
ADMIN_ID = "00000000000000aa"
MADE_SECRET = "shoal-made-for-the-test"


def token_of(scope: Scope) -> str:
    """Return the secret of a token with one scope alone."""
    return f"token-of-{scope.value}"


def id_of(secret: str) -> str:
    """Return the id of the token of a secret."""
    return ADMIN_ID if secret == ADMIN_TOKEN else f"id-{len(secret)}"


def token_without(scope: Scope) -> str:
    """Return the secret of a token with every scope but this one and admin."""
    return f"token-without-{scope.value}"


@dataclass(frozen=True)
class FakeAuthority:
    """The rights of a token."""

    id: str
    scopes: frozenset[Scope]

    def allows(self, scope: Scope) -> bool:
        """Return whether the right is included."""
        return scope in self.scopes or Scope.ADMIN in self.scopes


class FakeTokens:
    """The tokens of a fake node; `calls` records every change, and `asked` every secret that is looked up."""

    def __init__(self, calls: list[tuple[object, ...]]) -> None:
        self._calls = calls
        self.asked: list[str] = []
        self.held = [
            TokenView(ADMIN_ID, "admin.token", ("admin",), 1_763_000_000.0, None, 1_763_000_060.5),
            TokenView("00000000000000bb", "old", ("node:read",), 1_763_000_001.0, 1_763_000_002.0, None),
        ]
        self._rights = {ADMIN_TOKEN: frozenset({Scope.ADMIN}), WEAK_TOKEN: frozenset()}
        self._rights |= {token_of(scope): frozenset({scope}) for scope in Scope}
        self._rights |= {token_without(scope): frozenset(set(Scope) - {scope, Scope.ADMIN}) for scope in Scope}

    def authorize(self, secret: str, scope: Scope) -> str:
        """Check a token."""
        if not secret:
            raise errors.MissingToken
        if len(secret) <= 512 and secret.isascii():
            self.asked.append(secret)
        if secret not in self._rights:
            raise errors.UnknownToken
        if not {scope, Scope.ADMIN} & self._rights[secret]:
            raise errors.MissingScope
        return id_of(secret)

    def forget(self, secret: str) -> None:
        """Make a token unknown."""
        del self._rights[secret]

    def list(self) -> tuple[TokenView, ...]:
        """Return all."""
        return tuple(self.held)

    async def create(self, name: str, scopes: Sequence[str], expires_in_s: float | None) -> NewToken:
        """Create a token, unless a scope is unknown."""
        for scope in scopes:
            if scope not in {one.value for one in Scope}:
                raise InvalidRequest(f"unknown scope {scope!r}")
        self._calls.append(("create_token", name, tuple(scopes), expires_in_s))
        created_at = 1_763_000_100.0
        expires_at = None if expires_in_s is None else created_at + expires_in_s
        token = TokenView("00000000000000cc", name, tuple(scopes), created_at, expires_at, None)
        self.held.append(token)
        return NewToken(MADE_SECRET, token)

    async def revoke(self, id: str) -> bool:
        """Revoke a token, unless it is the admin's."""
        if id == ADMIN_ID:
            raise Problem(409, "LAST_ADMIN_TOKEN", "this is the last")
        before = len(self.held)
        self.held = [token for token in self.held if token.id != id]
        if len(self.held) < before:
            self._calls.append(("revoke_token", id))
        return len(self.held) < before
