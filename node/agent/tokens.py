"""`api.facade.tokens.TokensView` over `node.storage.tokens.TokenStore`."""

from collections.abc import Sequence

from shoal.api.facade.tokens import NewToken, Scope, TokenView
from shoal.api.http.responses import Problem
from shoal.node.agent.stored import stored
from shoal.node.config.suggestion import describe_unknown
from shoal.node.storage.tokens import ADMIN_SCOPE, HeldToken, LastAdminToken, TokenStore
from shoal.protocol.error import InvalidRequest

SCOPE_NAMES = tuple(scope.value for scope in Scope)


class TokenAuthority:
    """The rights of one token."""

    def __init__(self, id: str, scopes: Sequence[str]) -> None:
        self._id = id
        self._scopes = scopes

    @property
    def id(self) -> str:
        """The token's id."""
        return self._id

    def allows(self, scope: Scope) -> bool:
        """Return whether the token has a right; `admin` includes every right."""
        return scope.value in self._scopes or ADMIN_SCOPE in self._scopes


class AgentTokens:
    """The tokens of one node."""

    def __init__(self, store: TokenStore) -> None:
        self._store = store

    def authorize(self, secret: str) -> TokenAuthority | None:
        """Return the rights of a token, by its secret."""
        held = self._store.find(secret)
        return None if held is None else TokenAuthority(held.id, held.stored.scopes)

    def list(self) -> tuple[TokenView, ...]:
        """Return all tokens, the oldest first."""
        return tuple(_view(held) for held in self._store.list())

    async def create(self, name: str, scopes: Sequence[str], expires_in_s: float | None) -> NewToken:
        """Create a token."""
        for scope in scopes:
            if scope not in SCOPE_NAMES:
                known = ", ".join(SCOPE_NAMES)
                raise InvalidRequest(f"{describe_unknown('scope', scope, SCOPE_NAMES)} (there are {known})")
        secret, held = await stored(self._store.create(name, scopes, expires_in_s))
        return NewToken(secret, _view(held))

    async def revoke(self, id: str) -> bool:
        """Revoke a token."""
        try:
            return await stored(self._store.revoke(id))
        except LastAdminToken as error:
            raise Problem(409, "LAST_ADMIN_TOKEN", str(error)) from None


def _view(held: HeldToken) -> TokenView:
    token = held.stored
    return TokenView(held.id, token.name, token.scopes, token.created_at, token.expires_at, held.last_used_at)
