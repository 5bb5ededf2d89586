"""The dashboard's token. It has `event:read` to show user events, but must not use that scope to consume anything.

It is stored like any other token, so its name, scopes and lifetime together identify it.
"""

from typing import Final

from shoal.api.facade.tokens import Scope, Tokens

TOKEN_NAME: Final = "page"
TOKEN_LASTS_S: Final = 8 * 3_600.0
"""One working day. The dashboard keeps the token only in memory, so closing the tab also discards it."""
TOKEN_SCOPES: Final = (Scope.NODE_READ.value, Scope.SERVICE_READ.value, Scope.EVENT_READ.value)
"""Just enough for what the dashboard shows."""


def is_dashboard_token(tokens: Tokens, id: str) -> bool:
    """Return whether the token with this ID was issued by a sign-in."""
    token = next((held.stored for held in tokens.list() if held.id == id), None) if id else None
    if token is None or token.expires_at is None:
        return False
    lasts_s = round(token.expires_at - token.created_at)
    return (token.name, token.scopes, lasts_s) == (TOKEN_NAME, TOKEN_SCOPES, TOKEN_LASTS_S)
